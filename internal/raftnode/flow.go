package raftnode

import (
	"context"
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

// pacing is the pace of a group's partitions. The batcher's mu guards it.
type pacing struct {
	flows     map[fsm.TP]*flow
	alone     map[fsm.TP]time.Time // until when a partition merges nothing
	handOvers int                  // that are under way
	sent      chan struct{}        // see noteSent; nil if nobody waits
	delay     time.Duration        // see BrokerDelay

	rounds      rounds        // not guarded by mu
	stepTimeout time.Duration // the constant; longer in tests
}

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
	f := b.pacing.flows[tp]
	if f == nil {
		f = &flow{tp: tp}
		b.pacing.flows[tp] = f
	}
	merges := batch.Merges() && batch.Transaction == nil && (len(b.pacing.alone) == 0 || !batch.Proposed.Before(b.pacing.alone[tp]))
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
	p := &proposal{tp: tp, cmd: fsm.Command{Kind: fsm.KindAppend}, bundle: &bundle{sink: sink, flow: f, began: batch.Proposed}}
	p.bundle.add(p, batch)
	f.waiting, f.open = append(f.waiting, p), p
	if merges && b.pacing.handOvers == 0 {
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
	if f.underWay == 0 && b.pacing.flows[f.tp] == f {
		delete(b.pacing.flows, f.tp)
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
	for _, f := range b.pacing.flows {
		b.flush(f)
	}
	clear(b.pacing.flows)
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
		u.stored = func() { b.noteStored(u) }
	}
	return proposals
}

// noteStored ends the time in which a bundle is under way.
func (b *batcher) noteStored(u *bundle) {
	now, took := time.Now(), time.Duration(0)
	if !u.committed.IsZero() {
		took = now.Sub(u.committed)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pacing.delay = max(b.pacing.delay, u.heldUp+took)
	f := u.flow
	if len(f.waiting) > 0 {
		next := f.waiting[0].bundle
		next.heldUp = min(took, now.Sub(next.began))
	}
	f.underWay--
	b.pace(f)
	u.step.noteStored()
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

// startOver is called when batches of a partition were not written, and their producers are about
// to send them again. Those that are still queued must not overtake them, so they fail too. For a
// while all go alone.
func (b *batcher) startOver(tp fsm.TP) {
	now := time.Now()
	b.mu.Lock()
	maps.DeleteFunc(b.pacing.alone, func(_ fsm.TP, until time.Time) bool { return until.Before(now) })
	b.pacing.alone[tp] = now.Add(aloneFor)
	if f := b.pacing.flows[tp]; f != nil {
		b.flush(f)
	}
	dropped := b.takeBundles(b.queue.takeBatchesOf(tp))
	b.mu.Unlock()
	for _, p := range dropped {
		p.answer(nil, ErrNotLeader)
	}
}

// flushTimeout bounds how long a hand-over waits for the batches that waited for the broker.
const flushTimeout = 250 * time.Millisecond

// handOver gives Raft the batches that wait for the broker, and lets none wait until resume is
// called. The next leader would not get them, and with acks 0 nobody sends them again.
func (b *batcher) handOver(ctx context.Context) (resume func()) {
	b.mu.Lock()
	b.pacing.handOvers++
	waited := false
	for _, f := range b.pacing.flows {
		waited = waited || len(f.waiting) > 0
		b.flush(f)
	}
	if waited && b.pacing.sent == nil {
		b.pacing.sent = make(chan struct{})
	}
	sent := b.pacing.sent
	b.mu.Unlock()
	if waited {
		select {
		case <-sent:
		case <-time.After(flushTimeout):
		case <-ctx.Done():
		}
	}
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.pacing.handOvers--
	}
}

// noteSent ends the wait of handOver if Raft has all that was queued. Only run calls it.
func (b *batcher) noteSent() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pacing.sent != nil && b.queue.bytes() == 0 {
		close(b.pacing.sent)
		b.pacing.sent = nil
	}
}

// BrokerDelay returns the longest time, since the last call, for which the local broker held up a
// batch: before its proposal and after its commit. The age of committed entries shows only the second.
func (g *Group) BrokerDelay() time.Duration { return g.batcher.takeDelay() }

func (b *batcher) takeDelay() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	delay := b.pacing.delay
	b.pacing.delay = 0
	return delay
}
