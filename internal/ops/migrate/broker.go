package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/prometheus/procfs"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/ops/setup"
	"lockstep/internal/sys/watch"
)

// Broker names a broker's systemd unit, its server.properties and its log directories.
type Broker struct {
	Unit string `json:"unit"`
	File string `json:"file"`
	// LogDirs come from the broker, because its command line or its environment may override the file.
	LogDirs []string `json:"log_dirs,omitempty"`
}

func (b Broker) service(configFile string) setup.BrokerService {
	return setup.BrokerService{Unit: b.Unit, File: b.File, LogDirs: b.LogDirs, ConfigFile: configFile}
}

// askLogDirs returns the directories with the broker's records.
func askLogDirs(ctx context.Context, bc broker.Config) (paths []string, err error) {
	own := broker.NewAdmin(bc)
	defer func() { err = errors.Join(err, own.Close()) }()

	dirs, err := own.LogDirs(ctx, broker.ScratchTopic, 0)
	if err != nil {
		return nil, errors.New(err.Error()) // its cause would get advice on the admin port
	}
	for _, d := range dirs {
		paths = append(paths, d.Path)
	}
	if paths == nil {
		return nil, errors.New("the broker lists no log directory, which it shows only to a user with DESCRIBE on the cluster")
	}
	return paths, nil
}

// hasPort reports whether a Kafka process listens at the port of one of the listeners.
func hasPort(listeners []configs.Listener) bool {
	_, err := cutoff.Process(listeners)
	return err == nil
}

// complete fills in what the operator has not named, from the process that listens at one of the ports.
func (b Broker) complete(listeners []configs.Listener) (Broker, error) {
	pid, err := cutoff.Process(listeners)
	if err != nil {
		return b, err
	}

	if b.File == "" {
		if b.File, err = cutoff.PropertiesFile(pid); err != nil {
			return b, fmt.Errorf("%w: name it with --broker-config", err)
		}
	}
	if b.File, err = filepath.Abs(b.File); err != nil {
		return b, err
	}

	units, err := showUnits(cmp.Or(b.Unit, "*.service"))
	if err != nil {
		return b, fmt.Errorf("this command needs systemd: %w", err)
	}
	b.Unit, err = unitOf(pid, units, b.Unit != "")
	return b, err
}

// wrappers are programs that a unit may use to start Kafka, and that do nothing else. A supervisor of many programs is none.
var wrappers = []string{"sh", "bash", "dash", "su", "sudo", "runuser"}

// unitOf returns the unit whose main process is the broker or its wrapper. The main process of a unit that the operator has named
// may be any ancestor of the broker, or there may be none, as with an init script.
func unitOf(pid int, units []unitState, named bool) (string, error) {
	for ancestor := pid; ancestor > 1; ancestor = wrapperOf(ancestor) {
		if i := slices.IndexFunc(units, func(u unitState) bool { return u.mainPID == ancestor }); i >= 0 {
			return units[i].name, nil
		}
	}

	switch {
	case !named:
		return "", fmt.Errorf("no systemd unit is known to run the broker (process %d): name its unit with --unit; "+
			"if it has none, see docs/operating/migrate.md#migrate-by-hand", pid)
	case len(units) != 1 || units[0].active != "active":
		return "", errors.New("--unit names no single unit that is active: systemctl status " + strconv.Itoa(pid) + " shows the broker's")
	case units[0].mainPID != 0 && !descends(pid, units[0].mainPID):
		return "", fmt.Errorf("%s does not run the broker: systemctl status %d shows the unit that does", units[0].name, pid)
	}
	return units[0].name, nil
}

// wrapperOf returns the parent of a process if that is one of the wrappers or a script, and otherwise 0.
func wrapperOf(pid int) int {
	parent, err := procfs.NewProc(parentOf(pid))
	if err != nil {
		return 0
	}
	program, err := parent.Executable()
	if err != nil || !slices.Contains(wrappers, filepath.Base(program)) {
		return 0
	}
	return parent.PID
}

func descends(pid, ancestor int) bool {
	for pid > 1 && pid != ancestor {
		pid = parentOf(pid)
	}
	return pid == ancestor
}

// parentOf returns 0 for a process that has ended.
func parentOf(pid int) int {
	stat, _ := processStat(pid)
	return stat.PPID
}

// awaitExit reports whether the processes have ended before ctx.
func awaitExit(ctx context.Context, pids ...int) bool {
	for slices.ContainsFunc(pids, isRunning) {
		if !watch.Pause(ctx, pollEvery/5) {
			return false
		}
	}
	return true
}

// isRunning is false for a zombie, unless its other threads still hold its files and ports.
func isRunning(pid int) bool {
	stat, err := processStat(pid)
	return err == nil && (stat.State != "Z" || stat.NumThreads > 1)
}

// processStat fails for a process that has ended.
func processStat(pid int) (procfs.ProcStat, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return procfs.ProcStat{}, err
	}
	return process.Stat()
}
