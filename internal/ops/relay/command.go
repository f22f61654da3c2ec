package relay

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
)

// Run runs the container's original command as a child, forwards signals to it, and returns its exit code.
func Run(words []string) (int, error) {
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2)
	defer signal.Stop(signals)
	cmd := exec.Command(words[0], words[1:]...) //nolint:noctx // only a signal ends it
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("start the container's command: %w; if its image has changed, run lockstep init update in its project", err)
	}
	ended := make(chan syscall.WaitStatus, 1)
	go func() { ended <- waitFor(cmd.Process.Pid) }()
	for {
		select {
		case s := <-signals:
			_ = cmd.Process.Signal(s) // it may just have ended
		case status := <-ended:
			if status.Signaled() {
				return 128 + int(status.Signal()), nil
			}
			return status.ExitStatus(), nil
		}
	}
}

// waitFor waits for pid to exit. As PID 1 it also reaps orphaned processes.
func waitFor(pid int) (status syscall.WaitStatus) {
	which := pid
	if os.Getpid() == 1 {
		which = -1
	}
	for {
		if got, err := syscall.Wait4(which, &status, 0, nil); got == pid || err != nil && !errors.Is(err, syscall.EINTR) {
			return status
		}
	}
}
