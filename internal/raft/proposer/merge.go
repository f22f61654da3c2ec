package proposer

import (
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// mergedBatch is one or more consecutive batches of a partition that become one command.
type mergedBatch struct {
	sink    Sink
	batches []*Batch // nil where one was withdrawn
	left    int      // batches that were not withdrawn
	bytes   int      // their size
	plan    kafkawire.Plan

	partition *partition
	released  bool         // it counts as in flight
	stored    func()       // set when the proposer takes it
	linger    *entryLinger // nil unless the next entry waits for it

	began, committed time.Time
	delayed          time.Duration // how long it lingered because of the broker
}

// ProposeBatch queues a batch without blocking. Batches of one partition keep their order. A batch joins the
// newest merged batch of its partition if it is compatible and fits; otherwise it begins a new one.
func (pr *Proposer) ProposeBatch(tp fsm.TP, batch *Batch, sink Sink) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if pr.closed {
		go sink.Failed(batch, ErrStopped)
		return
	}
	pt := pr.linger.partitions[tp]
	if pt == nil {
		pt = &partition{tp: tp}
		pr.linger.partitions[tp] = pt
	}
	merges := batch.Merges() && batch.Transaction == nil && (len(pr.linger.noMergeUntil) == 0 || !batch.Proposed.Before(pr.linger.noMergeUntil[tp]))
	if p := pt.open; p != nil {
		suits := merges && p.merged.plan.Suits(&batch.Part)
		if suits && p.merged.plan.Fits(&batch.Part, pr.cfg.EntryBytes) {
			pr.resize(p, func() { p.merged.add(p, batch) })
			return
		}
		if !suits { // the open batch can no longer grow, so stop lingering
			pr.flush(pt)
		}
	}
	p := &proposal{tp: tp, cmd: fsm.Command{Kind: fsm.KindAppend}, merged: &mergedBatch{sink: sink, partition: pt, began: batch.Proposed}}
	p.merged.add(p, batch)
	pt.lingering = append(pt.lingering, p)
	pt.open = p
	if merges && pr.linger.transfers == 0 {
		pr.releaseDue(pt)
	} else {
		pr.flush(pt)
	}
}

// resize calls change, and keeps the queue's byte count right.
func (pr *Proposer) resize(p *proposal, change func()) {
	before := p.size()
	change()
	if p.queued {
		pr.queue.queueOf(p).bytes += p.size() - before
		if pr.queue.bytes() >= pr.cfg.EntryBytes {
			watch.Signal(pr.wake)
		}
	}
}

// takeMerged closes the merged batches that go into an entry. Called with mu held.
func (pr *Proposer) takeMerged(proposals []*proposal) []*proposal {
	for _, p := range proposals {
		m := p.merged
		if m == nil {
			continue
		}
		m.take()
		if m.partition.open == p {
			m.partition.open = nil
		}
		m.stored = func() { pr.noteStored(m) }
	}
	return proposals
}

// commandOverhead is an upper bound on the bytes that a command adds to its batches.
const commandOverhead = 160

func (m *mergedBatch) add(p *proposal, b *Batch) {
	b.in = p
	b.place = len(m.batches)
	m.batches = append(m.batches, b)
	m.left++
	m.bytes += b.Size()
	m.plan.Add(&b.Part)
}

func (m *mergedBatch) remove(b *Batch) {
	m.batches[b.place] = nil
	b.in = nil
	m.left--
	m.bytes -= b.Size()
}

// take closes the merged batch: no batch joins or is withdrawn any more. Called with the proposer's mu held.
func (m *mergedBatch) take() {
	kept := m.batches[:0]
	for _, b := range m.batches {
		if b != nil {
			b.in = nil
			kept = append(kept, b)
		}
	}
	m.batches = kept
}

// merger builds the commands of one entry. Its memory is used again once the entry is encoded.
type merger struct {
	mem   []byte
	parts []*kafkawire.Part
}

var mergers = sync.Pool{New: func() any { return new(merger) }}

func (mg *merger) release() {
	mg.mem = mg.mem[:0]
	mergers.Put(mg)
}

// command returns a merged batch's command. A single batch is passed through unchanged.
func (mg *merger) command(tp fsm.TP, m *mergedBatch) (cmd fsm.Command, err error) {
	if b := m.batches[0]; b.Transaction != nil {
		return fsm.AppendInTransactionCommand(tp, *b.Transaction, b.Batch), nil
	}
	if len(m.batches) == 1 {
		return fsm.AppendCommand(tp, m.batches[0].Batch), nil
	}
	mg.parts = mg.parts[:0]
	for _, b := range m.batches {
		mg.parts = append(mg.parts, &b.Part)
	}
	defer clear(mg.parts)
	cmd, mg.mem, err = fsm.MergedCommand(mg.mem, tp, mg.parts)
	failpoint.Hit(failpoint.MergeAfter)
	return cmd, err
}

// deliver reports the outcome to the batches that have none yet.
func (m *mergedBatch) deliver(r *fsm.Result, err error) {
	open := m.batches[:0]
	before := int64(0)
	for i, b := range m.batches {
		if err == nil {
			b.Result = r.Part(i, before)
			before += int64(b.Batch.Count())
		}
		if !b.delivered {
			open = append(open, b)
		}
	}
	m.batches = nil
	if err == nil {
		m.committed = time.Now()
		m.sink.Committed(open, r, m.stored)
		return
	}
	m.stored()
	for _, b := range open {
		m.sink.Failed(b, err)
	}
}

// expire fails the batches whose OutcomeTimeout has passed. It returns the time until the next one expires, 0
// if none is left.
func (m *mergedBatch) expire(waited time.Duration) (next time.Duration) {
	for _, b := range m.batches {
		switch left := b.OutcomeTimeout - waited; {
		case b.delivered:
		case left <= 0:
			b.delivered = true
			m.sink.Failed(b, ErrUnknownOutcome)
		case next == 0 || left < next:
			next = left
		}
	}
	return next
}
