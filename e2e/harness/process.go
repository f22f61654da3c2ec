//go:build e2e

package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Process is one child in its own process group. Its exit is always waited
// for by one goroutine, so no zombie stays behind.
type Process struct {
	Name string
	PID  int
	Done chan struct{} // closed when the child has been reaped
	Err  error         // result of Wait; read only after done is closed
}

// started holds every process of this run until it has been reaped.
var started = struct {
	sync.Mutex
	byPid map[int]*Process
}{byPid: map[int]*Process{}}

// starter runs cmd.Start on one thread that lives as long as the test binary:
// the kernel sends Pdeathsig when the *thread* that forked ends (prctl(2)), and
// Go may end a thread long before the process.
var starter = sync.OnceValue(func() chan func() {
	work := make(chan func())
	go func() {
		runtime.LockOSThread()
		for f := range work {
			f()
		}
	}()
	return work
})

// StartProcess starts cmd in its own process group, to be killed by the kernel
// if the test binary dies.
func StartProcess(name string, cmd *exec.Cmd) (*Process, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	// A grandchild that keeps the output open must not hold Wait for ever.
	cmd.WaitDelay = 5 * time.Second
	errCh := make(chan error)
	starter() <- func() { errCh <- cmd.Start() }
	if err := <-errCh; err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	p := &Process{Name: name, PID: cmd.Process.Pid, Done: make(chan struct{})}
	started.Lock()
	started.byPid[p.PID] = p
	started.Unlock()
	go func() {
		p.Err = cmd.Wait()
		started.Lock()
		delete(started.byPid, p.PID)
		started.Unlock()
		close(p.Done)
	}()
	return p, nil
}

// Exited tells whether the child has been reaped.
func (p *Process) Exited() bool {
	select {
	case <-p.Done:
		return true
	default:
		return false
	}
}

// Signal sends sig to the whole group of a child that was not reaped yet. After SIGSTOP it waits until the child has stopped.
func (p *Process) Signal(sig syscall.Signal) error {
	if p.Exited() {
		return nil
	}
	if err := syscall.Kill(-p.PID, sig); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("signal %s to %s: %w", sig, p.Name, err)
	}

	if sig == syscall.SIGSTOP {
		return p.awaitStop()
	}
	return nil
}

// awaitStop returns when the child runs no more. One thread takes SIGSTOP, and until that thread gets a core the others go on
// serving requests.
func (p *Process) awaitStop() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	for {
		// Once one thread has stopped (T), one that waits for a disk (D) cannot return to the program. Z and X have ended.
		states := p.threadStates()
		if strings.Trim(states, "ZX") == "" || strings.Contains(states, "T") && strings.Trim(states, "TDZX") == "" {
			return nil
		}
		if !Pause(ctx, time.Millisecond) {
			return fmt.Errorf("%s does not stop: its threads have the states %s", p.Name, states)
		}
	}
}

// threadStates returns the kernel's letter for each thread of the child.
func (p *Process) threadStates() string {
	var states strings.Builder
	stats, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.PID))
	for _, path := range stats {
		if fields := statFields(path); len(fields) > 0 {
			states.WriteString(fields[0])
		}
	}
	return states.String()
}

// statFields returns the fields of a stat file from the state on, or none if the process has ended.
func statFields(path string) []string {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil
	}

	// pid (comm) state ppid ...; comm may hold spaces and parentheses.
	return strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
}

// Kill9 ends the group with SIGKILL and returns when the child was reaped.
func (p *Process) Kill9() error {
	if err := p.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-p.Done
	return nil
}

// Stop ends the group with SIGTERM and returns when the child was reaped. One
// that has not ended when ctx does is killed, and that is an error.
func (p *Process) Stop(ctx context.Context) error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-p.Done:
		return nil
	case <-ctx.Done():
		return errors.Join(fmt.Errorf("stop %s: still running after SIGTERM: %w", p.Name, ctx.Err()), p.Kill9())
	}
}

// Wait returns the child's own exit error, or kills it when ctx ends first.
func (p *Process) Wait(ctx context.Context) error {
	select {
	case <-p.Done:
		return p.Err
	case <-ctx.Done():
		return errors.Join(fmt.Errorf("wait for %s: %w", p.Name, ctx.Err()), p.Kill9())
	}
}

// killAllStarted is the last resort at the end of a run.
func killAllStarted() {
	started.Lock()
	left := slices.Collect(maps.Values(started.byPid))
	started.Unlock()
	for _, p := range left {
		if err := p.Kill9(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
}

type leftProcess struct {
	pid     int
	command string
}

// leftProcesses reads the kernel's table, not our own book-keeping: it returns
// every living child of this process.
func leftProcesses() []leftProcess {
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	var left []leftProcess
	for _, path := range stats {
		fields := statFields(path)
		if len(fields) < 2 || fields[1] != strconv.Itoa(os.Getpid()) {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		cmdline, _ := os.ReadFile(filepath.Join(filepath.Dir(path), "cmdline"))
		command := strings.ReplaceAll(string(cmdline), "\x00", " ")
		if len(command) > 200 {
			command = "..." + command[len(command)-200:]
		}
		left = append(left, leftProcess{pid: pid, command: fields[0] + " " + command})
	}
	return left
}

// CommandTo is a command whose output goes to w.
func CommandTo(w io.Writer, name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = w, w
	return cmd
}

// RunTool runs a command to its end and returns what it printed.
func RunTool(ctx context.Context, name string, args ...string) (string, error) {
	return RunToolIn(ctx, "", name, args...)
}

func RunToolIn(ctx context.Context, dir, name string, args ...string) (string, error) {
	var out bytes.Buffer
	cmd := CommandTo(&out, name, args...)
	cmd.Dir = dir
	p, err := StartProcess(filepath.Base(name), cmd)
	if err != nil {
		return "", err
	}
	if err := p.Wait(ctx); err != nil {
		return out.String(), fmt.Errorf("run %s %s: %w\n%s", filepath.Base(name), strings.Join(args, " "), err, LastBytes(out.String(), 2000))
	}
	return out.String(), nil
}
