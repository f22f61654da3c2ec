//go:build !cgo

package timerslack

import (
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// onAllThreads ends the process if the threads return different values.
func onAllThreads(t *testing.T, option uintptr, slack time.Duration) time.Duration {
	t.Helper()
	result, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, option, uintptr(slack), 0)
	if errno != 0 {
		t.Fatal(errno)
	}
	return time.Duration(result)
}

func TestRaiseReachesEveryThreadAndKeepsTheOperatorsSlack(t *testing.T) {
	for before, want := range map[time.Duration]time.Duration{kernelDefault: raised, time.Microsecond: time.Microsecond} {
		onAllThreads(t, unix.PR_SET_TIMERSLACK, before)
		if err := Raise(); err != nil {
			t.Fatal(err)
		}

		if got := onAllThreads(t, unix.PR_GET_TIMERSLACK, 0); got != want {
			t.Errorf("a slack of %s became %s, want %s", before, got, want)
		}
	}
}
