package apply

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/sys/watch"
)

// A leader promises a certain batch to clients at its commit: the producer gets its acknowledgement, and consumers may read it from
// the tail. Whatever reads the broker after that must first wait until the broker has the batch.
//
// A batch is promised only if all of this holds:
//
//   - It is certain (backlog.Item.IsCertain): the leader that proposed it has marked it, and no broker can refuse it.
//   - This node leads the Raft group and is not stopping, both when the batch arrives and when it is promised (AllowPromises).
//   - The lane is in the phase follow at both times, and takes its batches from the feeder.
//   - The replica is whole (lane.isWhole).
//   - Only certain batches lie between it and the end of the broker's log, within the limits of backlog.Promises.
//
// docs/internals/architecture.md says when a leader marks a batch.

// ErrNotStored is returned when the broker is missing promised batches, and will not get them soon.
var ErrNotStored = errors.New("the broker does not have the acknowledged records yet")

// groupPromises is what a group's lanes share about promises. Any goroutine may use it.
type groupPromises struct {
	allowed atomic.Bool
	ended   watch.Index // grows when they stop being allowed
	// orphaned is the newest Raft entry of which a dropped lane may have promised a batch. Its successor does not know the offset.
	orphaned atomic.Uint64
	keeping  atomic.Bool   // a quarantined lane may keep entries in the Raft log
	cursor   atomic.Uint64 // the feeder's, which goes back when the lanes are dropped
}

// AllowPromises says whether this node leads a group, and is not stopping. At first it does not. One goroutine calls it for
// each group.
func (a *Applier) AllowPromises(group uint32, allowed bool) {
	if f := a.feeders[group]; f != nil && f.promises.allowed.Swap(allowed) && !allowed {
		f.promises.ended.Set(f.promises.ended.Get() + 1)
		f.linger.hurry()
	}
}

// add notes a batch that the feeder is about to queue. l.mu is held.
func (f *following) add(it *backlog.Item, certain bool) {
	now := time.Now()
	if certain {
		f.certain.Add(it, now)
	}
	f.keepInTail(it, now)
}

// promise advances the promised offset. l.mu is held.
func (f *following) promise() {
	l := f.l
	f.certain.Stored(l.progress.acked)
	if l.f.promises.allowed.Load() && l.cursor.source == fromFeeder && l.isWhole(&l.laneState) {
		l.progress.promised = max(l.progress.promised, f.certain.Reach(l.progress.acked))
	}
}

// mayLackOrphans reports whether the broker may be missing a batch that an earlier lane has promised. l.mu is held, so that the lane
// has every batch up to the feeder's cursor.
func (l *lane) mayLackOrphans() bool {
	index := l.f.promises.orphaned.Load()
	return index > 0 && (l.f.promises.cursor.Load() < index || l.mayLack(index))
}

// debt is how far a broker is behind the promises.
type debt struct {
	promised, acked int64
	serves          bool
	orphans         bool // see mayLackOrphans
}

func (d debt) pending() bool { return d.acked < d.promised || d.orphans }

// owed returns the lane's debt, and hurries the batches that it consists of. pollUntil is when a Fetch stops waiting at the broker.
// No batch lingers until then.
func (l *lane) owed(pollUntil time.Time) debt {
	l.mu.Lock()
	defer l.mu.Unlock()
	if pollUntil.After(l.requests.readUntil) {
		l.requests.readUntil = pollUntil
	}
	d := debt{promised: l.progress.promised, acked: l.progress.acked, serves: l.serves(), orphans: l.mayLackOrphans()}
	if d.pending() {
		l.hurry(&l.laneState)
	}
	return d
}

// AwaitPromised waits until the broker has every batch of some partitions that was promised before the call. It returns the indexes
// of the partitions for which it has not. poll is how long the caller will then wait at the broker for more.
func (a *Applier) AwaitPromised(ctx context.Context, partitions []fsm.TP, poll time.Duration) (failed []int) {
	type awaited struct {
		index int
		lane  *lane
		end   int64
	}
	var debts []awaited
	pollUntil := time.Now().Add(poll)
	for i, tp := range partitions {
		l := a.lane(tp)
		if l == nil {
			failed = append(failed, i)
		} else if d := l.owed(pollUntil); d.pending() {
			debts = append(debts, awaited{i, l, d.promised})
		}
	}

	for _, d := range debts {
		if d.lane.awaitStored(ctx, d.end) != nil {
			failed = append(failed, d.index)
		}
	}
	return failed
}

// awaitStored gives up as soon as the client is better served by another node.
func (l *lane) awaitStored(ctx context.Context, end int64) error {
	var stored chan error
	for {
		_, laneChanged := l.a.changes.Changed()
		_, ended := l.f.promises.ended.Changed()
		d := l.owed(time.Time{})
		done := d.acked >= end
		switch {
		case !d.serves, d.orphans, !done && !l.f.promises.allowed.Load():
			return ErrNotStored
		case done:
			return nil
		case stored == nil:
			stored = make(chan error, 1)
			l.whenVisible(waiter{end: end, fn: func(err error) { stored <- err }})
		}

		select {
		case err := <-stored:
			return err
		case <-laneChanged:
		case <-ended:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// FlushPromised gives the broker every promised batch before the node stops, and reports whether it has them all. It does not wait for
// a broker that is down. The Raft log keeps the batches in any case.
func (a *Applier) FlushPromised(ctx context.Context) bool {
	all := true
	for _, l := range a.exceptions() {
		owes, serves := l.flushPromised()
		for owes && serves && watch.Pause(ctx, time.Millisecond) {
			owes, serves = l.flushPromised()
		}
		all = all && !owes
	}
	return all
}

func (l *lane) flushPromised() (owes, serves bool) {
	s := l.view()
	l.hurry(s)
	return s.progress.acked < s.progress.promised, s.serves()
}
