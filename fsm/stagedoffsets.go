package fsm

import (
	"iter"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A transaction's offsets are staged, and committed by the entry that commits the transaction. They stay
// until it has ended: so long the partition's offset is unstable. Of two commits the one that was sent
// later wins, so a commit drops what was staged before it.

// StageOffsets is TxnOffsetCommit, after the coordinator of consumer groups has judged the member.
type StageOffsets struct {
	Requester
	Term    uint64 // Raft's term in which it did
	Group   string
	Offsets []OffsetToCommit
}

type stagedOffset struct {
	OffsetToCommit
	group string
	owner *TransactionalID
	order uint64
}

func (t *TransactionalID) addGroup(group string) {
	if t.offsets == nil {
		t.offsets = make(map[string]map[TP]*stagedOffset)
	}
	if t.offsets[group] == nil {
		t.offsets[group] = make(map[TP]*stagedOffset)
	}
}

func (a *StageOffsets) applyTo(g *Group, ts *Transactions) (r TransactionResult) {
	if !g.Catalog.isCurrentTerm(a.Term) {
		return refusal(kerr.NotCoordinator)
	}
	t, e := g.admit(&a.Requester, true)
	if e != nil {
		return refusal(e)
	}
	if t.State != TransactionOpen || t.offsets[a.Group] == nil {
		return refusal(kerr.InvalidTxnState)
	}
	r.Codes = make([]int16, len(a.Offsets))
	for i := range a.Offsets {
		o := &a.Offsets[i]
		if r.Codes[i] = g.Catalog.checkOffset(o); r.Codes[i] != 0 {
			continue
		}
		if old := t.offsets[a.Group][o.TP]; old != nil {
			ts.unstage(old)
		}
		ts.lastStaged++
		o.LeaderEpoch = g.Catalog.keptEpoch(o.LeaderEpoch)
		ts.stage(&stagedOffset{*o, a.Group, t, ts.lastStaged})
	}
	return r
}

func (ts *Transactions) stage(o *stagedOffset) {
	if ts.staged[o.group] == nil {
		ts.staged[o.group] = make(map[TP][]*stagedOffset)
	}
	ts.staged[o.group][o.TP] = append(ts.staged[o.group][o.TP], o)
	o.owner.offsets[o.group][o.TP] = o
}

func (ts *Transactions) unstage(o *stagedOffset) {
	ts.dropStagedIf(o.group, o.TP, func(other *stagedOffset) bool { return other == o })
}

// dropStaged drops all that is staged for a partition.
func (ts *Transactions) dropStaged(group string, tp TP) {
	ts.dropStagedIf(group, tp, func(*stagedOffset) bool { return true })
}

func (ts *Transactions) dropStagedIf(group string, tp TP, drops func(*stagedOffset) bool) {
	ofGroup := ts.staged[group]
	if ofGroup[tp] == nil {
		return
	}
	ofGroup[tp] = slices.DeleteFunc(ofGroup[tp], func(o *stagedOffset) bool {
		drop := drops(o)
		if drop {
			delete(o.owner.offsets[group], tp)
		}
		return drop
	})
	if len(ofGroup[tp]) == 0 {
		delete(ofGroup, tp)
	}
	if len(ofGroup) == 0 {
		delete(ts.staged, group)
	}
}

func (ts *Transactions) dropStagedOfGroup(group string) {
	for tp := range ts.staged[group] {
		ts.dropStaged(group, tp)
	}
}

func (ts *Transactions) dropStagedOfTopic(topic uint64) {
	for group, partitions := range ts.staged {
		for tp := range partitions {
			if tp.Topic == topic {
				ts.dropStaged(group, tp)
			}
		}
	}
}

// commitStaged commits a transaction's offsets. Their order does not matter: each is another partition's.
func (c *Catalog) commitStaged(t *TransactionalID, clockMs int64) {
	for group, offsets := range t.offsets {
		for tp, o := range offsets {
			c.storeOffset(group, tp, CommittedOffset{Offset: o.Offset, Metadata: o.Metadata, CommitMs: clockMs, LeaderEpoch: o.LeaderEpoch})
			c.Transactions.dropStagedIf(group, tp, func(other *stagedOffset) bool { return other.order < o.order })
		}
	}
}

// Unstable yields the partitions for which a transaction that has not ended has staged a consumer
// group's offset, in no order.
func (ts *Transactions) Unstable(group string) iter.Seq[TP] { return maps.Keys(ts.staged[group]) }

// HasConsumerGroup reports whether a consumer group has had members, or has committed or staged offsets.
func (c *Catalog) HasConsumerGroup(group string) bool {
	return c.ConsumerGroups[group] != nil || c.Transactions.staged[group] != nil
}
