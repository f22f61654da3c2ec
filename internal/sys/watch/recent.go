package watch

import (
	"sync/atomic"
	"time"
)

// RecentFor is how long an event stays recent. It outlasts the pauses between a client's retries.
const RecentFor = time.Minute

// Recent remembers when something last happened, such as a refusal at a limit. The zero value is ready for use by any goroutine.
type Recent struct{ last atomic.Pointer[time.Time] }

// Note records that it has happened now.
func (r *Recent) Note() { r.last.Store(new(time.Now())) }

// Within reports whether it has happened in the last d.
func (r *Recent) Within(d time.Duration) bool {
	last := r.last.Load()
	return last != nil && time.Since(*last) < d
}
