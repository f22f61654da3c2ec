//go:build e2e

package harness

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// OrdinaryEvent is a line of compat/java/Ordinary.java, or of its counterpart for another library.
type OrdinaryEvent struct {
	At        time.Time
	Role      string
	What      string // ok, aborted, unknown, failed or renewed
	Text      string // the id of a record or a transaction, or else an error
	Partition int32
	Offset    int64
}

// ParseOrdinary returns false for a line of the library's log.
func ParseOrdinary(line string) (OrdinaryEvent, bool) {
	f := strings.SplitN(line, " ", 4)
	ms, err := strconv.ParseInt(f[0], 10, 64)
	if err != nil || len(f) < 4 {
		return OrdinaryEvent{}, false
	}

	e := OrdinaryEvent{At: time.UnixMilli(ms), Role: f[1], What: f[2], Text: f[3]}
	if e.What != "failed" && e.What != "renewed" {
		if _, err := fmt.Sscan(f[3], &e.Text, &e.Partition, &e.Offset); err != nil {
			e.What, e.Text = "failed", "the test cannot read "+line
		}
	}
	return e, true
}
