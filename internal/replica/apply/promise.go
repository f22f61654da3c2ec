package apply

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/sys/watch"
)

// A leader promises a certain batch to clients at its commit: the producer gets its acknowledgement, and consumers may read it from
// the tail. Whatever reads the broker after that must first wait until the broker has the batch.

// ErrNotStored is returned when the broker is missing promised batches, and will not get them soon.
var ErrNotStored = errors.New("the broker does not have the acknowledged records yet")

// laneClients is what a lane keeps for producers and consumers. The lane's mu guards it.
type laneClients struct {
	waiters  waiters
	promises backlog.Promises
	tail     laneTail
}

// groupPromises is what a group's lanes share about promises. Any goroutine may use it.
type groupPromises struct {
	allowed atomic.Bool
	ended   watch.Index // grows when they stop being allowed
	// orphaned is the newest Raft entry of which a dropped lane may have promised a batch. Its successor does not know the offset.
	orphaned atomic.Uint64
	keeping  atomic.Bool   // a quarantined lane may keep entries in the Raft log
	cursor   atomic.Uint64 // the feeder's, which goes back when the lanes are dropped
}

// Promises is what a leader's clients get ahead of its broker. Any goroutine may call its methods after Open.
type Promises struct{ a *Applier }

// Promises returns that part of the applier.
func (a *Applier) Promises() Promises { return Promises{a} }

// AllowPromises says whether this node leads a group, and is not stopping. At first it does not. One goroutine calls it for
// each group.
func (p Promises) AllowPromises(group uint32, allowed bool) {
	if f := p.a.feeders[group]; f != nil && f.promises.allowed.Swap(allowed) && !allowed {
		f.promises.ended.Set(f.promises.ended.Get() + 1)
		f.linger.hurry()
	}
}

// visible returns the offset below which producers are acknowledged, and consumers are served. l.mu is held.
func (l *lane) visible() int64 { return max(l.progress.acked, l.clients.promises.End) }

// promise advances the promised offset. l.mu is held.
func (l *lane) promise() {
	l.clients.promises.Stored(l.progress.acked)
	if l.isWhole() && l.source.following && l.f.promises.allowed.Load() {
		l.clients.promises.Advance(l.progress.acked)
	}
}

// isWhole reports whether the broker serves the partition, and has all that it ever had. l.mu is held.
func (l *lane) isWhole() bool {
	return l.serves() && l.progress.acked >= l.progress.required && !l.start.inDoubt()
}

// mayLackOrphans reports whether the broker may be missing a batch that an earlier lane has promised. l.mu is held.
func (l *lane) mayLackOrphans() bool {
	index := l.f.promises.orphaned.Load()
	return index > 0 && (l.f.promises.cursor.Load() < index || l.progress.blocks(index))
}

// owed returns the promised offset, and whether the broker has yet to reach it. pollUntil is when a Fetch stops waiting at the
// broker. The batches must not linger until then.
func (l *lane) owed(pollUntil time.Time) (end int64, pending bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if pollUntil.After(l.requests.readUntil) {
		l.requests.readUntil = pollUntil
	}
	if pending = l.progress.acked < l.clients.promises.End || l.mayLackOrphans(); pending {
		l.hurry()
	}
	return l.clients.promises.End, pending
}

// AwaitPromised waits until the broker has every batch of some partitions that was promised before the call. It returns the indexes
// of the partitions for which it has not. poll is how long the caller will then wait at the broker for more.
func (p Promises) AwaitPromised(ctx context.Context, partitions []fsm.TP, poll time.Duration) (failed []int) {
	type debt struct {
		index int
		lane  *lane
		end   int64
	}
	var debts []debt
	pollUntil := time.Now().Add(poll)
	for i, tp := range partitions {
		l := p.a.lane(tp)
		if l == nil {
			failed = append(failed, i)
		} else if end, pending := l.owed(pollUntil); pending {
			debts = append(debts, debt{i, l, end})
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
		l.mu.Lock()
		done, hopeless := l.progress.acked >= end, !l.serves() || l.mayLackOrphans()
		l.mu.Unlock()
		switch {
		case hopeless, !done && !l.f.promises.allowed.Load():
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
func (p Promises) FlushPromised(ctx context.Context) bool {
	p.a.mu.RLock()
	lanes := slices.Collect(maps.Values(p.a.lanes))
	p.a.mu.RUnlock()

	all := true
	for _, l := range lanes {
		owes, serves := l.flushPromised()
		for owes && serves && watch.Pause(ctx, time.Millisecond) {
			owes, serves = l.flushPromised()
		}
		all = all && !owes
	}
	return all
}

func (l *lane) flushPromised() (owes, serves bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hurry()
	return l.progress.acked < l.clients.promises.End, l.serves()
}
