//go:build e2e

package reboots

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/mutant"
)

const (
	// patience bounds every wait. It is far above the usual times, so that only a hang reaches it.
	patience = 5 * time.Minute

	// rebootSignal is SIGRTMIN+5, at which systemd does what systemctl reboot does.
	rebootSignal = syscall.Signal(39)

	failpointFile = "/root/failpoint"
)

// shutdown is how a machine goes down before it boots again.
type shutdown string

const (
	orderly shutdown = "orderly" // systemd stops the units
	crash   shutdown = "crash"   // the link goes down, and then every process is killed
)

// inTurn alternates between the ways of going down.
func inTurn(n int) shutdown { return []shutdown{crash, orderly}[n%2] }

// machine is a container of systemd-nspawn whose files survive a reboot. It belongs to the test's goroutine.
type machine struct {
	t       *testing.T
	id      int
	name    string
	dir     string
	shared  []string // directories of the host that it can read, at the same paths
	cgroups []string

	nspawn *harness.Process // nil while the machine is down
	init   int              // the id of its systemd, as the test sees it
}

func newMachine(t *testing.T, dir string, id int, lockstep string) *machine {
	m := &machine{t: t, id: id, name: fmt.Sprintf("kafka-%d", id)}
	m.dir = filepath.Join(dir, m.name)
	onHost(t, "reboots/testdata/install", m.dir, m.name, lockstep)

	usr := filepath.Join(m.dir, "usr")
	onHost(t, "mount", "-t", "overlay", "overlay", "-o", fmt.Sprintf("lowerdir=/usr,upperdir=%s/upper,workdir=%[1]s/work", usr), m.path("/usr"))
	m.cgroups = makeCgroups(t, filepath.Base(dir)+"-"+m.name)
	reapAtExit(t, m.cgroups)

	t.Cleanup(func() {
		if m.nspawn != nil {
			m.down(crash)
		}
		if t.Failed() {
			m.saveJournal()
		}
		check(t, syscall.Unmount(m.path("/usr"), 0))
	})
	return m
}

// makeCgroups makes a cgroup below the test's own, in each hierarchy that systemd manages. Machines that shared
// one would stop each other's units.
func makeCgroups(t *testing.T, name string) (made []string) {
	own, err := os.ReadFile("/proc/self/cgroup")
	check(t, err)

	mounts := map[string]string{"": "/sys/fs/cgroup", "name=systemd": "/sys/fs/cgroup/systemd"}
	if _, err := os.Stat("/sys/fs/cgroup/unified"); err == nil {
		mounts[""] = "/sys/fs/cgroup/unified"
	}
	for line := range strings.FieldsSeq(string(own)) {
		fields := strings.SplitN(line, ":", 3)
		if mount, ok := mounts[fields[1]]; ok {
			dir := filepath.Join(mount, fields[2], name)
			check(t, os.Mkdir(dir, 0o755))
			made = append(made, dir)
		}
	}
	return made
}

// reapAtExit removes the cgroups when the test ends, even if it is killed.
func reapAtExit(t *testing.T, cgroups []string) {
	cmd := exec.Command("reboots/testdata/reap", cgroups...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	input, err := cmd.StdinPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() { check(t, errors.Join(input.Close(), cmd.Wait())) })
}

func removeCgroup(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, removeCgroup(filepath.Join(dir, e.Name())))
		}
	}
	return errors.Join(err, os.Remove(dir))
}

// saveJournal writes the journal where harness.RunDir prints its end.
func (m *machine) saveJournal() {
	out, _ := exec.Command("journalctl", "--no-pager", "--output", "short-precise", "--directory", m.path("/var/log/journal")).CombinedOutput()
	check(m.t, os.WriteFile(filepath.Join(m.dir, "lockstep-journal.log"), out, 0o644))
}

// boot returns when systemd has started the enabled units. A broker does not listen yet.
func (m *machine) boot() {
	m.powerOn()
	m.awaitUnits()
}

func (m *machine) powerOn() {
	for _, cgroup := range m.cgroups {
		check(m.t, errors.Join(removeCgroup(cgroup), os.Mkdir(cgroup, 0o755)))
	}

	console, err := os.OpenFile(filepath.Join(m.dir, "console.txt"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	check(m.t, err)
	defer console.Close()

	args := []string{"--net", "reboots/testdata/boot", m.dir, strconv.Itoa(m.id), strconv.Itoa(os.Getpid()), strings.Join(m.cgroups, " ")}
	for _, dir := range m.shared {
		args = append(args, "--bind-ro", dir)
	}
	m.nspawn, err = harness.StartProcess(m.name, harness.CommandTo(console, "unshare", args...))
	check(m.t, err)

	harness.WaitFor(m.t, "systemd on "+m.name, patience, func(context.Context) error {
		if m.nspawn.Exited() {
			m.nspawn = nil
			m.t.Fatalf("%s does not boot:\n%s", m.name, harness.Tail(console.Name(), 20))
		}
		return m.findInit()
	})
}

// findInit looks for a child of systemd-nspawn that accepts the requests of systemctl.
func (m *machine) findInit() error {
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", m.nspawn.PID))
	for child := range strings.FieldsSeq(string(children)) {
		if name, _ := os.ReadFile("/proc/" + child + "/comm"); string(name) == "systemd\n" {
			m.init, _ = strconv.Atoi(child)
			_, err = os.Stat("/proc/" + child + "/root/run/systemd/private")
			return err
		}
	}
	return errors.Join(err, errors.New("it has not started"))
}

func (m *machine) awaitUnits() {
	harness.WaitFor(m.t, "the units of "+m.name, patience, func(context.Context) error {
		// A node that refuses to start leaves the system degraded.
		if state := m.ask("systemctl is-system-running"); state != "running" && state != "degraded" {
			return fmt.Errorf("the system is %s: %s", state, m.ask("systemctl list-jobs"))
		}
		return nil
	})
}

func (m *machine) down(how shutdown) {
	m.beginShutdown(how)
	m.awaitShutdown()
}

func (m *machine) beginShutdown(how shutdown) {
	if how == orderly {
		check(m.t, syscall.Kill(m.init, rebootSignal))
		return
	}

	// Without a link, the clients do not learn that their connections were closed.
	m.unplug()
	if !m.nspawn.Exited() {
		check(m.t, syscall.Kill(m.init, syscall.SIGKILL))
	}
}

func (m *machine) awaitShutdown() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()

	_ = m.nspawn.Wait(ctx) // its exit code only says how the machine went down
	m.nspawn = nil
	m.unplug()
	if ctx.Err() != nil {
		m.t.Fatalf("%s does not shut down", m.name)
	}
}

// unplug removes the machine's link, unless that has gone with its network namespace.
func (m *machine) unplug() {
	_ = exec.Command("ip", "link", "delete", fmt.Sprintf("port%d", m.id)).Run()
}

// enter returns the command line that runs a program on the machine, as root in /root.
func (m *machine) enter() []string {
	return []string{"nsenter", "--target", strconv.Itoa(m.init), "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--root", "--wd",
		"env", "-i", "-C", "/root", "HOME=/root", "PATH=/usr/local/bin:/usr/sbin:/usr/bin",
		harness.FailpointVariable + "=" + failpointFile, mutant.Variable + "=" + os.Getenv(mutant.Variable)}
}

// command is a line that a shell on a machine is running.
type command struct {
	m     *machine
	line  string
	began time.Time
	said  *harness.Lines
	proc  *harness.Process
}

func (m *machine) start(line string) *command {
	c := &command{m: m, line: line, began: time.Now(), said: harness.NewLines()}
	args := slices.Concat(m.enter(), []string{"bash", "-ec", line})

	var err error
	c.proc, err = harness.StartProcess("shell of "+m.name, harness.CommandTo(c.said, args[0], args[1:]...))
	check(m.t, err)
	return c
}

// wait returns the exit code, which is -1 if a signal ended the command.
func (c *command) wait() int {
	ctx, cancel := context.WithTimeout(c.m.t.Context(), patience)
	defer cancel()

	err := c.proc.Wait(ctx)
	if ctx.Err() != nil {
		c.m.t.Fatalf("on %s, %s does not end:\n%s", c.m.name, c.line, c.said.Text())
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	check(c.m.t, err)
	return 0
}

// finish is wait, and logs the command with its output.
func (c *command) finish() int {
	c.m.t.Helper()
	code := c.wait()
	c.m.t.Logf("%s %s$ %s    (exit code %d after %s)\n%s", c.began.Format(time.TimeOnly), c.m.name, c.line, code,
		time.Since(c.began).Round(100*time.Millisecond), c.said.Text())
	return code
}

// run runs a line that must succeed.
func (m *machine) run(line string) {
	m.t.Helper()
	if code := m.start(line).finish(); code != 0 {
		m.t.Fatalf("on %s, %s has the exit code %d", m.name, line, code)
	}
}

// ask returns the output of a line, whatever its exit code.
func (m *machine) ask(line string) string {
	c := m.start(line)
	c.wait()
	return strings.TrimSpace(c.said.Text())
}

// path returns where the test finds a file of the machine.
func (m *machine) path(name string) string { return filepath.Join(m.dir, "root", name) }

func (m *machine) read(name string) string {
	m.t.Helper()
	text, err := os.ReadFile(m.path(name))
	check(m.t, err)
	return string(text)
}

func (m *machine) write(name, text string, mode fs.FileMode) {
	m.t.Helper()
	check(m.t, os.MkdirAll(filepath.Dir(m.path(name)), 0o755))
	check(m.t, os.WriteFile(m.path(name), []byte(text), mode))
}

// arm makes the next command act after its nth step. The action is "kill", or "pause" and a duration.
func (m *machine) arm(nth int, action string) {
	check(m.t, os.RemoveAll(m.path(failpointFile+".hit")))
	m.write(failpointFile, fmt.Sprintf("procedure.step %d %s\n", nth, action), 0o600)
}

func (m *machine) disarm() { check(m.t, os.RemoveAll(m.path(failpointFile))) }

// hit reports whether a command has reached the step that arm has named.
func (m *machine) hit() bool {
	_, err := os.Stat(m.path(failpointFile + ".hit"))
	return err == nil
}

func onHost(t *testing.T, name string, args ...string) {
	t.Helper()
	_, err := harness.RunTool(t.Context(), name, args...)
	check(t, err)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
