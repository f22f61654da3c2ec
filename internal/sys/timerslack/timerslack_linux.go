package timerslack

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	kernelDefault = 50 * time.Microsecond
	// More would cost latency: a goroutine that waits for the disk keeps its processor for up to two polls.
	raised = 400 * time.Microsecond
)

// Raise sets the slack of all threads, and later ones inherit it. It keeps a slack that the operator has set, as by systemd's
// TimerSlackNSec. It fails in a program with cgo.
//
// Call it before any work on disks begins: all goroutines stand still until every thread has responded.
func Raise() error {
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(slack) != kernelDefault {
		return err
	}

	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(raised), 0)
	if errno != 0 {
		return errno
	}
	return nil
}
