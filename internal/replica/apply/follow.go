package apply

import (
	"context"
	"time"

	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/replicastate"
)

// following is the phase in which a lane serves its partition. It has all that the lane keeps ahead of its broker, so no other phase
// can promise an offset (promise.go) or hold a tail (tail.go). The lane's mu guards it.
type following struct {
	l       *lane
	certain backlog.Promises // the certain batches that the broker does not have yet

	tail      backlog.Tail
	expiry    *time.Timer // of the tail; nil unless it runs
	announced int64       // the visible offset of which the tail's readers know
}

// follow appends committed batches, and serves clients. It returns errIncomplete if the replica needs the phase fill again.
func (conn *connection) follow(ctx context.Context) error {
	l := conn.p.l
	l.beginFollowing()
	err := conn.appendWhile(ctx, l.staysComplete)
	l.endFollowing()
	return err
}

// beginFollowing is not inlined, because its frame would count towards the stack of every idle lane.
//
//go:noinline
func (l *lane) beginFollowing() {
	l.enter(&following{l: l, tail: backlog.Tail{Group: &l.f.load}}, laneCondition{state: replicastate.Ready})
}

// endFollowing leaves the replica's state to the next phase. A lane that only drops truncated batches thus goes on serving.
func (l *lane) endFollowing() { l.enter(filling{}, l.view().condition) }

// staysComplete returns errIncomplete when a catch-up must copy from a peer, or has found an offset gap in the copy.
func (l *lane) staysComplete() (bool, error) {
	if l.view().progress.target > 0 || l.copied.keys.isDue() {
		return false, errIncomplete
	}
	return true, l.noteCopied()
}

// forgetAhead drops what the lane holds beyond the broker's log, because that part of the log may have changed, or the phase ends.
// What was promised stays promised. l.mu is held.
func (l *lane) forgetAhead() {
	f := l.following()
	if f == nil {
		return
	}

	f.certain.Forget()
	f.tail.Clear()
	if f.expiry != nil {
		f.expiry.Stop()
		f.expiry = nil
	}
	l.readers.wake()
}
