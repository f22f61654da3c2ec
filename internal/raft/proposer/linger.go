package proposer

import (
	"context"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// While a partition's last command is neither promised nor in the leader's broker, its next small batches linger and
// merge into one. Unlike a producer's linger.ms, this has no timer: an idle partition sends at once.

const (
	// maxPartitionInFlight is how many commands of a partition may be in flight before full
	// merged batches linger too.
	maxPartitionInFlight = 5

	// noMergeFor is how long merging is disabled for a partition after a truncation. If brokers rejected a merged batch, all its
	// producers retry, and the invalid batch must not be merged with the valid ones again.
	noMergeFor = time.Minute
)

// batchLinger is the state of the batches that linger. The proposer's mu guards it.
type batchLinger struct {
	partitions   map[fsm.TP]*partition
	noMergeUntil map[fsm.TP]time.Time // until when a partition merges nothing
	transfers    int                  // leadership transfers in progress
	sent         chan struct{}        // see noteSent; nil if nobody waits
	delay        time.Duration        // see BrokerDelay
}

// partition is the state of a partition that has batches lingering or in flight. The proposer's mu guards it.
type partition struct {
	tp        fsm.TP
	inFlight  int         // commands that are queued, or proposed and not in the broker yet
	lingering []*proposal // not queued yet; all but the last are full
	open      *proposal   // the newest merged batch, while batches may join it
}

// releaseDue queues the merged batches whose turn it is, and forgets a partition that is idle.
func (pr *Proposer) releaseDue(pt *partition) {
	for len(pt.lingering) > 0 && (pt.inFlight == 0 || pt.lingering[0] != pt.open && pt.inFlight < maxPartitionInFlight) {
		pr.release(pt)
	}
	if pt.inFlight == 0 && pr.linger.partitions[pt.tp] == pt {
		delete(pr.linger.partitions, pt.tp)
	}
}

// flush queues all lingering batches, because the next command must neither wait nor overtake them.
func (pr *Proposer) flush(pt *partition) {
	for pt.open = nil; len(pt.lingering) > 0; {
		pr.release(pt)
	}
}

func (pr *Proposer) release(pt *partition) {
	p := pt.lingering[0]
	pt.lingering[0] = nil
	pt.lingering = pt.lingering[1:]
	pt.inFlight++
	p.merged.released = true
	pr.queue.add(p)
	watch.Signal(pr.wake)
}

// endLinger flushes every partition, because after a leader change the commands in flight may take long to resolve.
func (pr *Proposer) endLinger() {
	for _, pt := range pr.linger.partitions {
		pr.flush(pt)
	}
	clear(pr.linger.partitions)
}

// noteStored marks a merged batch as no longer in flight.
func (pr *Proposer) noteStored(m *mergedBatch) {
	now := time.Now()
	took := time.Duration(0)
	if !m.committed.IsZero() {
		took = now.Sub(m.committed)
	}
	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.linger.delay = max(pr.linger.delay, m.delayed+took)
	pt := m.partition
	if len(pt.lingering) > 0 {
		next := pt.lingering[0].merged
		next.delayed = min(took, now.Sub(next.began))
	}
	pt.inFlight--
	pr.releaseDue(pt)
	m.linger.noteStored()
}

// Withdraw drops a batch if it is still queued, and reports whether it did. So a leader whose log is full does
// not pile up the batches of clients that gave up.
func (pr *Proposer) Withdraw(batch *Batch) bool {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	p := batch.in
	if p == nil {
		return false
	}
	m := p.merged
	pt := m.partition
	pr.resize(p, func() { m.remove(batch) })
	if m.left > 0 {
		return true
	}
	if pt.open == p {
		pt.open = nil
	}
	if m.released {
		pr.queue.withdraw(p)
		pt.inFlight--
	} else {
		pt.lingering = slices.DeleteFunc(pt.lingering, func(o *proposal) bool { return o == p })
	}
	pr.releaseDue(pt)
	return true
}

// StartOver is called when batches of a partition were not written, and their producers will retry. Queued batches must not
// overtake those retries, so they are failed too. Merging is disabled for noMergeFor.
func (pr *Proposer) StartOver(tp fsm.TP) {
	now := time.Now()
	pr.mu.Lock()
	maps.DeleteFunc(pr.linger.noMergeUntil, func(_ fsm.TP, until time.Time) bool { return until.Before(now) })
	pr.linger.noMergeUntil[tp] = now.Add(noMergeFor)
	if pt := pr.linger.partitions[tp]; pt != nil {
		pr.flush(pt)
	}
	dropped := pr.takeMerged(pr.queue.takeBatchesOf(tp))
	pr.mu.Unlock()
	for _, p := range dropped {
		p.deliver(nil, ErrNotLeader)
	}
}

// flushTimeout bounds how long a leadership transfer waits for lingering batches to be proposed.
const flushTimeout = 250 * time.Millisecond

// BeginTransfer gives Raft the lingering batches, and lets none linger until resume is called. Otherwise the batches would never
// reach the next leader, and producers with acks=0 do not retry.
func (pr *Proposer) BeginTransfer(ctx context.Context) (resume func()) {
	pr.mu.Lock()
	pr.linger.transfers++
	waited := false
	for _, pt := range pr.linger.partitions {
		waited = waited || len(pt.lingering) > 0
		pr.flush(pt)
	}
	if waited && pr.linger.sent == nil {
		pr.linger.sent = make(chan struct{})
	}
	sent := pr.linger.sent
	pr.mu.Unlock()
	if waited {
		select {
		case <-sent:
		case <-time.After(flushTimeout):
		case <-ctx.Done():
		}
	}
	return func() {
		pr.mu.Lock()
		defer pr.mu.Unlock()
		pr.linger.transfers--
	}
}

// noteSent ends the wait of BeginTransfer once every queued proposal has been given to Raft. Only Run calls it.
func (pr *Proposer) noteSent() {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if pr.linger.sent != nil && pr.queue.bytes() == 0 {
		close(pr.linger.sent)
		pr.linger.sent = nil
	}
}

// BrokerDelay returns the longest time, since the last call, that a batch waited for the local broker: lingering before its
// proposal, plus being appended after its commit. The broker's lag shows only the second part.
func (pr *Proposer) BrokerDelay() time.Duration {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	delay := pr.linger.delay
	pr.linger.delay = 0
	return delay
}
