package raftnode

import (
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/watch"
)

// The leader's broker sets the pace of a partition. While it lacks a command of the partition,
// the next small batches wait, and become one. There is no timer: an idle partition sends at once.

const (
	// maxUnderWay is how many commands of a partition may be under way before full bundles wait too.
	maxUnderWay = 5

	// aloneFor is how long a partition merges nothing after a truncation. If brokers refused a
	// merged batch, all its producers send their parts again, and the guilty one must come alone.
	aloneFor = time.Minute
)

// flow is the pace of a partition that has batches waiting or under way. The batcher's mu guards it.
type flow struct {
	tp       fsm.TP
	underWay int         // bundles that are queued, or proposed and not in the broker yet
	waiting  []*proposal // bundles before the queue; all but the last are full
	open     *proposal   // the newest bundle, while batches may join it
}

// ProposeBatch queues a batch without blocking. Batches of one partition keep their order. Only
// from fsm.MergeLevel on may a batch be one that merges.
func (g *Group) ProposeBatch(tp fsm.TP, b *Batch, sink Sink) {
	if g.Leading.Get() == nil {
		go sink.Failed(b, ErrNotLeader)
		return
	}
	g.batcher.proposeBatch(tp, b, sink)
}

// Withdraw drops a batch if it is still queued, and reports whether it did. So a leader that
// accepts no records keeps none of clients that gave up.
func (g *Group) Withdraw(b *Batch) bool { return g.batcher.withdrawBatch(b) }

func (b *batcher) proposeBatch(tp fsm.TP, batch *Batch, sink Sink) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		go sink.Failed(batch, ErrStopped)
		return
	}
	f := b.flows[tp]
	if f == nil {
		f = &flow{tp: tp}
		b.flows[tp] = f
	}
	merges := batch.Merges() && (len(b.alone) == 0 || !batch.Proposed.Before(b.alone[tp]))
	if p := f.open; p != nil {
		suits := merges && p.bundle.plan.Suits(&batch.Part)
		if suits && p.bundle.plan.Fits(&batch.Part, b.entryBytes) {
			b.resize(p, func() { p.bundle.add(p, batch) })
			return
		}
		if !suits { // waiting gains nothing
			b.flush(f)
		}
	}
	p := &proposal{tp: tp, cmd: fsm.Command{Kind: fsm.KindAppend}, bundle: &bundle{sink: sink, flow: f}}
	p.bundle.add(p, batch)
	f.waiting, f.open = append(f.waiting, p), p
	if merges {
		b.pace(f)
	} else {
		b.flush(f)
	}
}

// resize runs what changes the size of a bundle.
func (b *batcher) resize(p *proposal, change func()) {
	before := p.size()
	change()
	if p.queued {
		b.queue.queueOf(p).bytes += p.size() - before
		if b.queue.bytes() >= b.entryBytes {
			watch.Signal(b.wake)
		}
	}
}

// pace queues the bundles whose turn it is, and forgets a partition that is idle.
func (b *batcher) pace(f *flow) {
	for len(f.waiting) > 0 && (f.underWay == 0 || f.waiting[0] != f.open && f.underWay < maxUnderWay) {
		b.release(f)
	}
	if f.underWay == 0 && b.flows[f.tp] == f {
		delete(b.flows, f.tp)
	}
}

// flush queues all that waits, for what follows must neither wait nor overtake it.
func (b *batcher) flush(f *flow) {
	for f.open = nil; len(f.waiting) > 0; {
		b.release(f)
	}
}

func (b *batcher) release(f *flow) {
	p := f.waiting[0]
	f.waiting[0], f.waiting = nil, f.waiting[1:]
	f.underWay++
	p.bundle.released = true
	b.queue.add(p)
	watch.Signal(b.wake)
}

// endFlows lets nothing wait for earlier commands any longer. Their outcome may take long once
// leadership has changed.
func (b *batcher) endFlows() {
	for _, f := range b.flows {
		b.flush(f)
	}
	clear(b.flows)
}

// takeBundles closes the bundles that go into an entry. Called with mu held.
func (b *batcher) takeBundles(proposals []*proposal) []*proposal {
	for _, p := range proposals {
		u := p.bundle
		if u == nil {
			continue
		}
		if u.take(); u.flow.open == p {
			u.flow.open = nil
		}
		f := u.flow
		u.stored = func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			f.underWay--
			b.pace(f)
		}
	}
	return proposals
}

func (b *batcher) withdrawBatch(batch *Batch) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := batch.in
	if p == nil {
		return false
	}
	u, f := p.bundle, p.bundle.flow
	if b.resize(p, func() { u.remove(batch) }); u.left > 0 {
		return true
	}
	if f.open == p {
		f.open = nil
	}
	if u.released {
		b.queue.withdraw(p)
		f.underWay--
	} else {
		f.waiting = slices.DeleteFunc(f.waiting, func(o *proposal) bool { return o == p })
	}
	b.pace(f)
	return true
}

// mergeNothing makes a partition's next batches go alone.
func (b *batcher) mergeNothing(tp fsm.TP) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(b.alone, func(_ fsm.TP, until time.Time) bool { return until.Before(now) })
	b.alone[tp] = now.Add(aloneFor)
}
