// Package nodeunit asks systemd about the unit of this machine's node: its state, its last error, and what it may read and write.
package nodeunit

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"lockstep/internal/sys/shell"
)

// Name is the unit's name.
const Name = "lockstep.service"

const (
	askTimeout = 10 * time.Second
	// journalLines is how far back the journal is searched for an error.
	journalLines = "50"
)

// rights are the properties of a unit that decide which files its process may use.
var rights = []string{"User", "Group", "SupplementaryGroups", "ProtectSystem", "ProtectHome", "PrivateTmp", "ReadWritePaths", "ReadOnlyPaths",
	"InaccessiblePaths", "BindPaths", "BindReadOnlyPaths"}

// Unit is the node's unit, as it was when Find was called.
type Unit struct{ properties map[string]string }

// Find returns nil if systemd does not run, or has no such unit.
func Find(ctx context.Context) *Unit {
	names := slices.Concat([]string{"LoadState", "ActiveState", "SubState", "Result", "ExecStart"}, rights)
	out, err := run(ctx, "", "systemctl", "show", "--property="+strings.Join(names, ","), Name)
	if u := parse(out); err == nil && u.properties["LoadState"] == "loaded" {
		return u
	}
	return nil
}

func parse(text string) *Unit {
	u := &Unit{properties: make(map[string]string)}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		u.properties[name] = value
	}
	return u
}

func run(ctx context.Context, input, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdin = strings.NewReader(input)
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", program, err, strings.TrimSpace(said.String()))
	}
	return string(out), nil
}

var configArgument = regexp.MustCompile(` --config[ =](\S+) `)

// ConfigFile returns the file that the unit passes to lockstep serve, or "" if it names none.
func (u *Unit) ConfigFile() string {
	if m := configArgument.FindStringSubmatch(u.properties["ExecStart"]); m != nil {
		return m[1]
	}
	return ""
}

// User returns the name of the unit's user.
func (u *Unit) User() string { return cmp.Or(u.properties["User"], "root") }

// Advice returns the unit's state, its last error if it has failed, and what to do about a node that does not respond.
func (u *Unit) Advice(ctx context.Context) string {
	journal := ""
	if u.properties["Result"] != "success" {
		journal, _ = run(ctx, "", "journalctl", "--unit", Name, "--output=cat", "--no-pager", "--lines", journalLines) // only root may see it
	}
	return u.advice(journal)
}

func (u *Unit) advice(journal string) string {
	state := fmt.Sprintf("the unit lockstep is %s (%s)", u.properties["ActiveState"], u.properties["SubState"])
	if last := lastError(journal); last != "" {
		return fmt.Sprintf("%s, and its last error was %q; correct that, and run sudo systemctl restart lockstep", state, last)
	}
	if u.properties["ActiveState"] == "inactive" {
		return state + ": run sudo systemctl start lockstep"
	}
	return state + ": read sudo journalctl -u lockstep, and run sudo systemctl restart lockstep if it is not just starting"
}

// errorLine matches the node's last words, and systemd's if it could not start the node.
var errorLine = regexp.MustCompile(`^lockstep: |\[ERROR\]|^panic: |^fatal error: |: Failed to set up |: A process of this unit has been killed`)

func lastError(journal string) (last string) {
	for line := range strings.Lines(journal) {
		if errorLine.MatchString(line) {
			last = strings.TrimSpace(line)
		}
	}
	return last
}

// Need is a file that the node must read, or a directory that it must write.
type Need struct {
	Setting, Path string
	Write         bool
}

// Check tries the needs in a process that has the unit's user, groups and view of the file system. It returns a message for each
// that is denied. It needs root.
func (u *Unit) Check(ctx context.Context, needs []Need) (denied []string, err error) {
	args := []string{"--quiet", "--pipe", "--wait", "--collect", "--property=CapabilityBoundingSet="}
	for _, name := range rights {
		if value := u.properties[name]; value != "" {
			args = append(args, "--property="+name+"="+value)
		}
	}
	out, err := run(ctx, script(needs), "systemd-run", append(args, "/bin/sh", "-s")...)
	if err != nil {
		return nil, fmt.Errorf("start a process with the rights of the unit lockstep: %w; if a path of its ReadWritePaths is missing, "+
			"the unit cannot start either: write a dash before that path", err)
	}

	for i, need := range needs {
		if slices.Contains(strings.Fields(out), fmt.Sprint(i)) {
			denied = append(denied, u.denial(need))
		}
	}
	return denied, nil
}

// script prints the index of each need that is denied.
func script(needs []Need) string {
	var text strings.Builder
	for i, need := range needs {
		path := shell.Quote(need.Path)
		fmt.Fprintf(&text, "test -r %s", path)
		if need.Write {
			fmt.Fprintf(&text, " && test -w %s && test -x %s", path, path)
		}
		fmt.Fprintf(&text, " || echo %d\n", i)
	}
	return text.String()
}

func (u *Unit) denial(need Need) string {
	if need.Write {
		return fmt.Sprintf("%s: the unit lockstep cannot write %q: it must exist, belong to the user %s, be in the unit's ReadWritePaths, and not lie "+
			"below /home, /root, /tmp or /var/tmp", need.Setting, need.Path, u.User())
	}
	return fmt.Sprintf("%s: the unit lockstep cannot read %q: the user %s must be able to read it, and it must not lie below /home, /root, /tmp or /var/tmp",
		need.Setting, need.Path, u.User())
}

// Reload makes systemd read the unit's files again.
func Reload(ctx context.Context) error {
	_, err := run(ctx, "", "systemctl", "daemon-reload")
	return err
}

// Restart returns when the node has opened its ports again. If ctx ends, systemd still completes the restart.
func Restart(ctx context.Context) error {
	if out, err := exec.CommandContext(ctx, "systemctl", "restart", Name).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl restart lockstep: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}
