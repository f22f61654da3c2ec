//go:build failpoints

package failpoint

import (
	"os"
	"strings"
	"sync"
	"time"
)

// ClockVariable is the environment variable with the name of a file that holds a duration, such as -3h.
// The process's wall clock is off by that much. Without the file it is right.
const ClockVariable = "LOCKSTEP_TEST_CLOCK_FILE"

// readClockEvery keeps the file out of the path of every request.
const readClockEvery = 20 * time.Millisecond

var clock = struct {
	sync.Mutex
	path string
	read time.Time
	off  time.Duration
}{path: os.Getenv(ClockVariable)}

// Now is the wall clock. Any goroutine may call it.
func Now() time.Time {
	now := time.Now()
	if clock.path == "" {
		return now
	}
	clock.Lock()
	defer clock.Unlock()
	if now.Sub(clock.read) >= readClockEvery {
		raw, _ := os.ReadFile(clock.path)
		clock.off, _ = time.ParseDuration(strings.TrimSpace(string(raw)))
		clock.read = now
	}
	if clock.off == 0 {
		return now
	}
	return now.Add(clock.off).Round(0) // a monotonic clock does not jump
}
