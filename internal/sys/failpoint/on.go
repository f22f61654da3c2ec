//go:build failpoints

package failpoint

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Enabled reports whether this build has failpoints.
const Enabled = true

// FileVariable is the environment variable that names the trigger file. The file has one line, "POINT NTH ACTION". The
// process executes ACTION when it passes POINT for the NTH time since the file was written. ACTION is "kill" (SIGKILL),
// or "pause" and a duration. The process then writes POINT to a file with the same name and .hit, and deletes the
// trigger. With "POINT@OTHER" it waits for a pass of POINT that is the first after a pass of OTHER.
const FileVariable = "LOCKSTEP_TEST_FAILPOINT_FILE"

var trigger = struct {
	sync.Mutex
	path    string
	written time.Time // modification time of the file that was read
	point   Point     // empty: no trigger
	nth     int
	behind  Point         // the OTHER of POINT@OTHER, if any
	primed  bool          // OTHER was passed since the last pass of POINT
	pause   time.Duration // 0: kill
}{path: os.Getenv(FileVariable)}

// Hit marks a place. Any goroutine may call it.
func Hit(p Point) {
	if trigger.path == "" {
		return
	}
	if pause := passed(p); pause > 0 {
		<-time.After(pause)
	}
}

// passed counts a pass. It returns how long to pause.
func passed(p Point) time.Duration {
	o := &trigger
	o.Lock()
	defer o.Unlock()
	st, err := os.Stat(o.path)
	if err != nil {
		o.point = ""
		o.written = time.Time{}
		return 0
	}
	if !st.ModTime().Equal(o.written) {
		read(st.ModTime())
	}
	o.primed = o.primed || p == o.behind
	if o.point != p {
		return 0
	}
	primed := o.primed || o.behind == ""
	o.primed = false
	o.nth--
	if o.nth > 0 || !primed {
		return 0
	}
	o.point = ""
	_ = os.WriteFile(o.path+".hit", []byte(p), 0o600)
	_ = os.Remove(o.path)
	if o.pause > 0 {
		return o.pause
	}
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	select {} // until the signal arrives
}

// read reads a new trigger. The caller holds the lock.
func read(written time.Time) {
	o := &trigger
	o.point = ""
	o.written = written
	o.pause = 0
	raw, err := os.ReadFile(o.path)
	if err != nil {
		return
	}
	fields := strings.Fields(string(raw))
	if len(fields) < 3 {
		panic(fmt.Sprintf("failpoint trigger %q: want POINT NTH ACTION", raw))
	}
	if o.nth, err = strconv.Atoi(fields[1]); err != nil {
		panic(fmt.Sprintf("failpoint trigger %q: %v", raw, err))
	}
	if fields[2] == "pause" && len(fields) == 4 {
		if o.pause, err = time.ParseDuration(fields[3]); err != nil {
			panic(fmt.Sprintf("failpoint trigger %q: %v", raw, err))
		}
	} else if fields[2] != "kill" {
		panic(fmt.Sprintf("failpoint trigger %q: unknown action", raw))
	}
	point, behind, _ := strings.Cut(fields[0], "@")
	o.point = Point(point)
	o.behind = Point(behind)
	o.primed = false
}
