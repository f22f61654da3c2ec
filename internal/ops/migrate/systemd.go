package migrate

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"lockstep/internal/ops/nodeunit"
	"lockstep/internal/ops/setup"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
)

const (
	nodeUnit     = nodeunit.Name
	floatingUnit = nodeunit.FloatingName

	// oldestSystemd is the first release with ExecCondition.
	oldestSystemd = 243

	pollEvery = 250 * time.Millisecond

	// A unit has failed for good when it has exited mostExits times, and exitsGrace has passed. A broker exits at first while
	// ZooKeeper remembers its predecessor, which takes 18 s by default.
	mostExits  = 3
	exitsGrace = 30 * time.Second
)

// systemctl runs to its end whatever happens to this process, because an interrupted command would leave its outcome unknown.
func systemctl(args ...string) (string, error) {
	cmd := exec.Command("systemctl", args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the terminal's Ctrl-C must not reach it
	var said strings.Builder
	cmd.Stderr = &said

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("systemctl %s: %s: %s", strings.Join(args, " "), err.Error(), strings.TrimSpace(said.String()))
	}
	return string(out), nil
}

// control runs a verb of systemctl, with its flags, on some units.
func control(verb string, units ...string) error {
	_, err := systemctl(append(append(strings.Fields(verb), "--"), units...)...)
	return err
}

// launch starts or restarts units without waiting. systemd completes that even if this process is killed.
func launch(verb string, units ...string) error {
	_ = control("reset-failed", units...) // it fails for a unit that is not loaded, which has no start limit to reset
	return control(verb+" --no-block", units...)
}

// startIfKilled leaves a process behind that starts the units if this one ends before it has called cancel. The units then find the
// files as they would after a reboot.
func startIfKilled(units []string) (cancel func(), err error) {
	const script = `read -r line || exec systemctl start --no-block -- "$@"`

	cmd := exec.Command("/bin/sh", append([]string{"-c", script, "sh"}, units...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // a signal to the command's process group must not reach it
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	return func() {
		_, _ = input.Write([]byte("\n")) // both fail only if the process has ended already
		_ = cmd.Wait()
	}, nil
}

// unitState is what systemctl show says of a unit.
type unitState struct {
	name     string
	mainPID  int
	restarts int
	active   string
	hasJob   bool
	missing  bool
	enabled  bool

	isGuarded bool // systemd runs the guard before it

	after      string // the units that start before it
	before     string // the units that start after it
	dependants string // the units that stop with it
}

// showUnits takes names or patterns.
func showUnits(units ...string) ([]unitState, error) {
	const properties = "--property=Id,MainPID,NRestarts,LoadState,ActiveState,Job,UnitFileState,ExecStartPre,After,Before,RequiredBy,RequisiteOf,BoundBy,ConsistsOf,PropagatesStopTo"
	out, err := systemctl(append([]string{"show", properties, "--"}, units...)...)
	return parseUnits(out), err
}

func parseUnits(text string) (all []unitState) {
	for block := range strings.SplitSeq(text, "\n\n") {
		values := make(map[string]string)
		for line := range strings.Lines(block) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			values[key] = strings.TrimSpace(values[key] + " " + value) // each command of ExecStartPre has a line
		}

		u := unitState{name: values["Id"], active: values["ActiveState"], hasJob: values["Job"] != "" && values["Job"] != "0"}
		u.missing = values["LoadState"] != "loaded"
		u.enabled = values["UnitFileState"] == "enabled"
		u.isGuarded = strings.Contains(values["ExecStartPre"], " broker-unit guard ")
		u.after = values["After"]
		u.before = values["Before"]
		for _, key := range []string{"RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo"} {
			u.dependants = strings.TrimSpace(u.dependants + " " + values[key])
		}
		u.mainPID, _ = strconv.Atoi(values["MainPID"])    // 0 means that there is none
		u.restarts, _ = strconv.Atoi(values["NRestarts"]) // an old systemd does not count them
		if u.name != "" {
			all = append(all, u)
		}
	}
	return all
}

func reloadUnits() error {
	_, err := systemctl("daemon-reload")
	return err
}

// isEnabled is false if systemd does not respond.
func isEnabled(unit string) bool {
	units, _ := showUnits(unit)
	return len(units) == 1 && units[0].enabled
}

// runningDependants returns the units that systemd stops with a unit, also through others, and does not start with it again.
func runningDependants(unit string) ([]string, error) { return walkDependants(unit, showUnits) }

func walkDependants(unit string, show func(...string) ([]unitState, error)) (running []string, err error) {
	own := []string{unit, nodeUnit, floatingUnit, setup.BrokerService{Unit: unit}.StopUnit()}
	seen := map[string]bool{unit: true}
	for level := []string{unit}; len(level) > 0; {
		units, err := show(level...)
		if err != nil {
			return nil, err
		}

		level = nil
		for _, u := range units {
			if slices.Contains([]string{"active", "activating", "reloading"}, u.active) && !slices.Contains(own, u.name) {
				running = append(running, u.name)
			}
			for name := range strings.FieldsSeq(u.dependants) {
				if !seen[name] {
					seen[name] = true
					level = append(level, name)
				}
			}
		}
	}
	return running, nil
}

// unitWatch tells a unit that will not come up from one that is starting.
type unitWatch struct {
	began time.Time
	first map[string]unitState
	down  map[string]bool // at the last look; a unit is down for a moment before systemd restarts it
}

func newUnitWatch() *unitWatch {
	return &unitWatch{began: time.Now(), first: make(map[string]unitState), down: make(map[string]bool)}
}

func (w *unitWatch) failure(units []unitState) error {
	for _, u := range units {
		if first, seen := w.first[u.name]; !seen || u.restarts < first.restarts {
			w.first[u.name] = u
		}
		wasDown := w.down[u.name]
		w.down[u.name] = !u.hasJob && (u.active == "failed" || u.active == "inactive")

		switch {
		case wasDown && w.down[u.name]:
			return fmt.Errorf("%s has ended: journalctl -u %[1]s says why", u.name)
		case u.restarts-w.first[u.name].restarts >= mostExits && time.Since(w.began) > exitsGrace:
			return fmt.Errorf("%s keeps exiting: journalctl -u %[1]s says why", u.name)
		}
	}
	return nil
}

// awaitUnits returns when pending returns "", and shows its other results as progress. It fails if one of the units does.
func (c Console) awaitUnits(ctx context.Context, timeout time.Duration, units []string, pending func(context.Context) string) error {
	bar := progress.Start(c.Progress, "waiting")
	defer bar.Done()

	for seen := newUnitWatch(); ; {
		why := pending(ctx)
		if ctx.Err() != nil {
			return errInterrupted
		}
		if why == "" {
			return nil
		}
		bar.Set(0, 0, why)

		states, _ := showUnits(units...) // if systemd does not respond, the timeout ends the wait
		if err := seen.failure(states); err != nil {
			return err
		}
		if time.Since(seen.began) > timeout {
			return fmt.Errorf("no client is served after %s: %s", progress.Span(timeout), why)
		}
		watch.Pause(ctx, pollEvery)
	}
}
