package proxy

import (
	"sync/atomic"
	"time"
)

// LastCheck remembers when the last successful quorum check began. A read is linearizable if its check began after its request had
// arrived, so the requests that waited behind one check need no other. Any goroutine may use it.
type LastCheck struct{ began atomic.Pointer[time.Time] }

// Passed records a successful check.
func (c *LastCheck) Passed(began time.Time) { c.began.Store(&began) }

// Covers reports whether a successful check began after a request had arrived. The zero time stands for an unknown arrival.
func (c *LastCheck) Covers(arrived time.Time) bool {
	began := c.began.Load()
	return began != nil && !arrived.IsZero() && began.After(arrived)
}
