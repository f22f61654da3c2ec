package apply

import (
	"context"
	"time"

	"lockstep/internal/sys/watch"
)

// laneRequests holds the requests of other goroutines to the lane's. The channels may be used without the lane's mu.
type laneRequests struct {
	restart       bool                    // start over at the newest checkpoint
	truncateFrom  *int64                  // drop the pipe's batches from that offset on; nil: none
	quarantine    string                  // the reason for a quarantine that has not begun yet
	cancelAttempt context.CancelCauseFunc // ends the current connection attempt; nil during backoff
	waiters       waiters                 // wait until batches are visible
	readUntil     time.Time               // until then consumers wait at the broker for the partition's batches
	wake          chan struct{}           // the pipe has something to do; capacity 1
	retryNow      chan struct{}           // ends a pause between two attempts; capacity 1
}

func newLaneRequests() laneRequests {
	return laneRequests{wake: make(chan struct{}, 1), retryNow: make(chan struct{}, 1)}
}

// due reports whether the pipe must start over or drop batches before it continues.
func (r *laneRequests) due() bool { return r.restart || r.truncateFrom != nil }

// truncate requests to drop the pipe's batches from an offset on.
func (r *laneRequests) truncate(offset int64) {
	if r.truncateFrom == nil || *r.truncateFrom > offset {
		r.truncateFrom = &offset
	}
}

// clear drops the requests, because the pipe has no batches.
func (r *laneRequests) clear() {
	r.restart = false
	r.truncateFrom = nil
}

// interrupt cancels the current attempt or backoff, so that the lane's goroutine handles the requests.
func (r *laneRequests) interrupt(cause error) {
	if r.cancelAttempt != nil {
		r.cancelAttempt(cause)
	} else {
		watch.Signal(r.retryNow)
	}
}

// restartAtCheckpoint makes the lane start over at the newest checkpoint.
func (l *lane) restartAtCheckpoint(why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopInput()
	l.requests.restart = true
	l.requests.interrupt(why)
}
