package fsm

import (
	"slices"

	"lockstep/fsm/partlog"
)

// Recover continues a group that lost its quorum, with a higher recovery number. A number
// that is not higher changes nothing.
type Recover struct {
	Number int16 `json:"number"`
	// Survivor is the node whose state is kept. The catalog removes all other nodes.
	Survivor int32 `json:"survivor,omitempty"`
	// Reconcile is nil in the logs of builds below feature level 12, which replay as they always did. It is written at any level,
	// because the node that writes it is the only member afterwards.
	Reconcile *Reconciliation `json:"reconcile,omitempty"`
}

// Reconciliation makes the catalog agree with the Raft groups of the survivor, whose logs end at different moments. PlanRecovery
// computes it. It is empty in all groups but the catalog's.
type Reconciliation struct {
	// NextProducer and NextTopic are above every id that the lost entries may have given out.
	NextProducer int64  `json:"next_producer,omitempty"`
	NextTopic    uint64 `json:"next_topic,omitempty"`

	// Deleted are the topics that leave the catalog at once. The same recovery closes their partitions.
	Deleted []uint64 `json:"deleted,omitempty"`
	// Changed are added to the catalog, or replace its topics with their ids. The controller then sends the groups what they lack.
	// A topic that the catalog lists keeps its Adopted and KnownAs, which never change and may be large.
	Changed []CatalogTopic `json:"changed,omitempty"`
	// Ends has the log end offset of every partition, by topic id.
	Ends map[uint64][]int64 `json:"ends,omitempty"`
	// Gaps has the number of offsets that a SkipOffsets appends to every partition, by topic id. Only stored logs have it.
	Gaps map[uint64][]int64 `json:"gaps,omitempty"`

	// Committed are the numbers of the transactions that are open in the catalog, and committed in a partition.
	Committed []uint64 `json:"committed,omitempty"`
}

// end returns the log end offset of a partition, and whether it is known.
func (r *Reconciliation) end(tp TP) (int64, bool) {
	ends := r.Ends[tp.Topic]
	if tp.Partition < 0 || int(tp.Partition) >= len(ends) {
		return 0, false
	}
	return max(ends[tp.Partition], 0), true
}

// resume returns the offset at which a consumer continues. One that has read all surviving records continues at the log end.
func (r *Reconciliation) resume(tp TP, offset int64) int64 {
	end, known := r.end(tp)
	if !known || offset < end {
		return offset
	}
	gaps := r.Gaps[tp.Topic]
	if int(tp.Partition) >= len(gaps) {
		return end
	}
	return max(end, end+gaps[tp.Partition])
}

func (g *Group) recover(a *Recover) Result {
	if a.Number <= g.Recovery {
		return Result{}
	}
	g.Recovery = a.Number
	for _, p := range g.Partitions {
		p.recover(a.Number)
	}
	g.derived.changed.Reset()
	if a.Reconcile != nil {
		g.forgetCatalogIndexes()
	}

	c := g.Catalog
	if c == nil {
		return Result{}
	}
	if a.Reconcile != nil {
		c.Transactions.CommitOpen(g.transactionsEnv(), a.Reconcile.Committed)
	}
	c.Transactions.Recover()
	if a.Survivor != 0 && c.recoverMembers(g.Index, a.Survivor) {
		c.Version = g.Index
	}
	if a.Reconcile != nil {
		c.reconcile(a.Reconcile, g.ClockMs)
		c.Version = g.Index
	}
	return Result{}
}

// recover starts the applier's next epoch.
func (p *Partition) recover(number int16) {
	p.EpochStart = p.NextOffset
	p.setEnd(partlog.Position{Offset: p.NextOffset, Next: partlog.EpochStart(number), Hash: p.Hash})
	if n := len(p.HashPoints); n > 0 && p.HashPoints[n-1].Offset == p.NextOffset {
		p.HashPoints[n-1].Sequence = p.Sequence
	}
}

// forgetCatalogIndexes lets the group accept commands of a catalog whose log is shorter than the one that the group has seen. The
// indexes fence the catalog's former leaders, and a recovery has removed them all.
func (g *Group) forgetCatalogIndexes() {
	g.CatalogIndex = 0
	for id, o := range g.Topics {
		changed := *o
		changed.CatalogIndex = 0
		g.Topics[id] = &changed
	}
}

func (c *Catalog) reconcile(r *Reconciliation, clockMs int64) {
	c.counters.nextProducer = max(c.counters.nextProducer, r.NextProducer)
	c.counters.nextTopic = max(c.counters.nextTopic, r.NextTopic)

	for _, id := range r.Deleted {
		c.deleteTopic(&DeleteTopic{Topic: id}, clockMs)
		c.topicClosed(&TopicClosed{Topic: id})
	}
	for _, t := range r.Changed {
		c.reconcileTopic(t, clockMs)
	}

	c.Consumers.Recover(c.consumersEnv(clockMs), r.resume)

	// The offsets beyond the log ends are committed again, and every replica will have them.
	c.Lost = r.belowEnds(c.Lost)
	for _, t := range c.Topics {
		if len(t.Losses) > 0 {
			c.edit(t, func(t *CatalogTopic) { t.Losses = r.belowEnds(t.Losses) })
		}
	}
}

// reconcileTopic adds or replaces a topic. It skips one that would contradict the catalog.
func (c *Catalog) reconcileTopic(t CatalogTopic, clockMs int64) {
	old := c.Topics[t.ID]
	allocated := t.ID != 0 && t.ID < c.counters.nextTopic
	shrinks := old != nil && len(t.Groups) < len(old.Groups)
	if !allocated || shrinks || c.TopicByName(t.Name) != old {
		return
	}
	if old != nil {
		t.Adopted = old.Adopted
		t.KnownAs = old.KnownAs
	} else {
		t.EpochOffset = c.epochOffset(t.Name, 0)
	}

	t.State = TopicLive
	if int(t.Opened) != len(t.Groups) {
		t.State = TopicOpening
		t.Opened = min(max(t.Opened, 0), int32(len(t.Groups)))
	}
	c.PutTopic(&t)

	// The catalog may have buffered the offsets of an adoption, and lost only the entry that commits them.
	c.adoptGroups(&AdoptTopic{Topic: t.ID, Adopted: t.Adopted}, c.consumersEnv(clockMs))
	if name, reserved := c.names.reserved.names[t.ID]; reserved {
		c.unreserve(name)
	}
	c.unreserve(t.Name)
	c.setWaiting(c.Adoption.Waiting)
}

// belowEnds returns the parts of losses that lie below the log ends.
func (r *Reconciliation) belowEnds(losses []Loss) (kept []Loss) {
	for _, l := range losses {
		if end, known := r.end(l.TP); known && l.To > end {
			l.To = end
			if l.From >= end {
				continue
			}
		}
		kept = append(kept, l)
	}
	return slices.Clip(kept)
}
