// Package child runs programs that end with this process.
package child

import (
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"lockstep/internal/sys/watch"
)

// Process is a child process. Safe for use by many goroutines.
type Process struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when the process was reaped; err is set then
	err  error
	stop sync.Once
}

// Start starts a program in its own process group, so that keys pressed in the terminal reach
// only this process. On Linux the kernel stops the program when this process ends.
func Start(cmd *exec.Cmd) (*Process, error) {
	cmd.SysProcAttr = attributes()
	p := &Process{cmd: cmd, done: make(chan struct{})}
	started := make(chan error, 1)
	go func() {
		// Linux stops the program when the thread that forked ends. So this goroutine
		// keeps its thread.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			p.err = cmd.Wait()
			close(p.done)
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Path, err)
	}
	return p, nil
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Ended reports whether the process has ended.
func (p *Process) Ended() bool { return watch.Closed(p.done) }

// ExitStatus waits until the process has ended and says how, such as "signal: killed".
func (p *Process) ExitStatus() string {
	<-p.done
	return p.cmd.ProcessState.String()
}

// Kill kills the process and returns when it has ended.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // fails if it has ended
	<-p.done
}

// Stop asks the process to stop and returns when it has ended. After the timeout it kills the
// process. It returns nil after a clean end. Idempotent.
func (p *Process) Stop(timeout time.Duration) error {
	p.stop.Do(func() {
		_ = p.cmd.Process.Signal(syscall.SIGTERM) // fails if it has ended
		select {
		case <-p.done:
		case <-time.After(timeout):
			_ = p.cmd.Process.Kill()
		}
	})
	<-p.done
	if exit, ok := errors.AsType[*exec.ExitError](p.err); ok {
		if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() && status.Signal() == syscall.SIGTERM {
			return nil // it had not installed its signal handler yet
		}
	}
	return p.err
}
