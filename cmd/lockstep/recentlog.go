package main

import (
	"io"
	"slices"
	"sync"
)

// recentLogBytes is how much of its newest log a node keeps. After a rotation it has at
// least half of that.
const recentLogBytes = 1 << 20

// recentLog keeps the newest lines of the process's log for the admin port, because the
// log itself may be anywhere or not be kept at all. Safe for use by many goroutines.
type recentLog struct {
	mu       sync.Mutex
	old, now []byte // whole lines; each at most half of recentLogBytes
}

// Write implements io.Writer. Each call has one line, or several lines that belong
// together. Write truncates long input.
func (r *recentLog) Write(p []byte) (int, error) {
	const half = recentLogBytes / 2
	line := p
	if len(line) > half {
		line = append(slices.Clone(line[:half-1]), '\n')
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.now)+len(line) > half {
		r.old, r.now = r.now, r.old
		r.now = r.now[:0]
	}
	r.now = append(r.now, line...)
	return len(p), nil
}

// lines returns the kept lines, oldest first.
func (r *recentLog) lines() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Concat(r.old, r.now)
}

// tee returns a writer to r and w. It writes to r first, because standard error may be closed.
func (r *recentLog) tee(w io.Writer) io.Writer { return io.MultiWriter(r, w) }
