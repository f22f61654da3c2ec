package proposer

import (
	"slices"

	"lockstep/fsm"
)

// largeProposal is the size from which a batch of records is in the queue of large ones. One
// request can bring a megabyte for each of many partitions.
const largeProposal = 64 << 10

// proposals are the queued commands. Small and large ones have their own queues, so that small
// commands do not wait for many large batches. If neither queue is empty, each gets half of the
// bytes. All batches of a partition are in the same queue, which keeps their order.
type proposals struct {
	small, large proposalQueue
	partitions   map[fsm.TP]queuedBatches
	smallLead    int // how many more bytes were taken from small than from large while both had proposals
}

// queuedBatches counts the queued batches of a partition.
type queuedBatches struct {
	count int
	large bool
}

// proposalQueue is in order of arrival. Withdrawn proposals are removed once they make up half of the queue.
type proposalQueue struct {
	items     []*proposal
	withdrawn int
	bytes     int
}

func (q *proposals) bytes() int { return q.small.bytes + q.large.bytes }

func (q *proposals) add(p *proposal) {
	p.queued = true
	if p.cmd.Kind.OfPartition() {
		if q.partitions == nil {
			q.partitions = make(map[fsm.TP]queuedBatches)
		}
		same := q.partitions[p.tp]
		if same.count == 0 {
			same.large = p.size() >= largeProposal
		}
		same.count++
		q.partitions[p.tp] = same
		p.large = same.large
	}
	q.queueOf(p).add(p)
}

func (q *proposals) queueOf(p *proposal) *proposalQueue {
	if p.large {
		return &q.large
	}
	return &q.small
}

func (q *proposalQueue) add(p *proposal) {
	q.items = append(q.items, p)
	q.bytes += p.size()
}

// withdraw drops a queued proposal and releases its memory.
func (q *proposals) withdraw(p *proposal) {
	from := q.queueOf(p)
	from.bytes -= p.size()
	q.noteRemoved(p)
	p.cmd = fsm.Command{}
	p.merged = nil
	from.withdrawn++
	if 2*from.withdrawn > len(from.items) {
		from.compact()
	}
}

func (q *proposalQueue) compact() {
	if q.withdrawn > 0 {
		q.items = slices.DeleteFunc(q.items, func(p *proposal) bool { return !p.queued })
		q.withdrawn = 0
	}
}

// noteRemoved marks a proposal as no longer queued.
func (q *proposals) noteRemoved(p *proposal) {
	p.queued = false
	if !p.cmd.Kind.OfPartition() {
		return
	}
	if same := q.partitions[p.tp]; same.count > 1 {
		same.count--
		q.partitions[p.tp] = same
	} else {
		delete(q.partitions, p.tp)
	}
}

// next takes proposals of up to entryBytes together, or a single oversized one; nil if there is none. Only one oversized entry
// is in flight at a time, because small commands queue behind everything in flight, and one per group already keeps the disk
// busy.
func (q *proposals) next(entryBytes int, largeInFlight bool) []*proposal {
	q.small.compact()
	q.large.compact()
	from := &q.small
	sign := 1
	switch {
	case q.bytes() <= entryBytes:
		q.smallLead = 0
		return q.drain()
	case len(q.large.items) == 0:
		q.smallLead = 0
	case largeInFlight && q.large.items[0].size() > entryBytes:
	case len(q.small.items) == 0:
		q.smallLead = 0
		from = &q.large
	case q.smallLead > 0:
		from = &q.large
		sign = -1
	}
	if len(from.items) == 0 {
		return nil
	}
	n := 0
	size := 0
	for n < len(from.items) {
		s := from.items[n].size()
		if n > 0 && size+s > entryBytes {
			break
		}
		size += s
		n++
	}
	batch := from.items[:n:n]
	from.items = from.items[n:]
	if len(from.items) == 0 {
		from.items = nil
	}
	from.bytes -= size
	q.smallLead += sign * size
	return q.dequeued(batch)
}

// nextControl takes commands for an entry, but neither records nor commands of consumer groups. Those must stay in order: if a
// rebalance overtook a member's offset commit, the partition's next owner would read an older offset.
func (q *proposals) nextControl(entryBytes int) []*proposal {
	q.small.compact()
	var batch []*proposal
	size := 0
	q.small.items = slices.DeleteFunc(q.small.items, func(p *proposal) bool {
		s := p.size()
		if p.cmd.Kind.OfPartition() || p.cmd.Kind.OfConsumerGroup() || len(batch) > 0 && size+s > entryBytes {
			return false
		}
		size += s
		batch = append(batch, p)
		return true
	})
	q.small.bytes -= size
	return q.dequeued(batch)
}

// takeBatchesOf takes the merged batches of a partition.
func (q *proposals) takeBatchesOf(tp fsm.TP) (taken []*proposal) {
	for _, from := range []*proposalQueue{&q.small, &q.large} {
		from.compact()
		from.items = slices.DeleteFunc(from.items, func(p *proposal) bool {
			if p.tp != tp || p.merged == nil {
				return false
			}
			taken = append(taken, p)
			from.bytes -= p.size()
			return true
		})
	}
	return q.dequeued(taken)
}

// drain takes all proposals.
func (q *proposals) drain() []*proposal {
	q.small.compact()
	q.large.compact()
	rest := slices.Concat(q.small.items, q.large.items)
	q.small = proposalQueue{}
	q.large = proposalQueue{}
	return q.dequeued(rest)
}

func (q *proposals) dequeued(batch []*proposal) []*proposal {
	for _, p := range batch {
		q.noteRemoved(p)
	}
	return batch
}
