package repair

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"lockstep/fsm"
)

// A conflict is a difference in last values for which the local replica is not known to be at fault. It is stored, because
// the peer that differs may go down, and may then have the only copy. It ends when that peer agrees or is no replica any more,
// and when the local replica is empty.

// maxListedConflicts bounds ScrubStatus.KeyConflicts, which is a part of each announcement.
const maxListedConflicts = 8

// KeyConflict describes a partition's conflict.
type KeyConflict struct {
	Topic     string `json:"topic"`     // the topic's name
	TopicID   uint64 `json:"topic_id"`  // Lockstep's topic number, not Kafka's UUID
	Partition int32  `json:"partition"` // the partition's number
	Node      int32  `json:"node"`      // a peer whose replica differs
	KeyDifference
	// Lacks is true if the peer's broker has a key's last record, and this node's broker does not.
	Lacks bool `json:"lacks,omitempty"`
	// PeerIsWrong is true if the peer's replica is known to be wrong, and this node's replica is not.
	PeerIsWrong bool `json:"peer_is_wrong,omitempty"`
}

// TP returns the partition.
func (c KeyConflict) TP() fsm.TP { return fsm.TP{Topic: c.TopicID, Partition: c.Partition} }

// StoredConflict is a KeyConflict with all peers that differ.
type StoredConflict struct {
	KeyConflict
	Nodes []int32 `json:"nodes"`
}

// Conflicts stores the conflicts of a node. Any goroutine may call its methods.
type Conflicts interface {
	Get(fsm.TP) (StoredConflict, bool)
	Put(fsm.TP, StoredConflict) error
	Delete(...fsm.TP) error
}

// ListConflicts sets the conflicts of a status. It begins with the replicas that lack something, because they do not count
// as complete.
func (s *ScrubStatus) ListConflicts(conflicts iter.Seq[KeyConflict]) {
	all := slices.SortedFunc(conflicts, func(a, b KeyConflict) int {
		return cmp.Or(cmp.Compare(flagByte(b.Lacks), flagByte(a.Lacks)), a.TP().Compare(b.TP()))
	})
	s.KeyConflictCount, s.KeyConflicts = len(all), all[:min(len(all), maxListedConflicts)]
}

// LacksKeys reports whether the broker may lack a last record of the partition. If the list is too short to name all that do,
// any may.
func (s *ScrubStatus) LacksKeys(tp fsm.TP) bool {
	if n := len(s.KeyConflicts); 0 < n && n < s.KeyConflictCount && s.KeyConflicts[n-1].Lacks {
		return true
	}
	return slices.ContainsFunc(s.KeyConflicts, func(c KeyConflict) bool { return c.Lacks && c.TP() == tp })
}

// PeerLacksKeys reports whether a listed conflict says that only a peer's broker lacks a last record of the partition.
func (s *ScrubStatus) PeerLacksKeys(node int32, tp fsm.TP) bool {
	return slices.ContainsFunc(s.KeyConflicts, func(c KeyConflict) bool { return !c.Lacks && c.Node == node && c.TP() == tp })
}

// Conflict returns the replica's conflict, if it has one.
func (s *Standing) Conflict() (StoredConflict, bool) { return s.stored.Conflicts.Get(s.tp) }

// setConflict stores a conflict that was found in a period, or ends it if c has no nodes.
func (s *Standing) setConflict(period uint64, c StoredConflict) error {
	s.storing.Lock()
	defer s.storing.Unlock()

	before, _ := s.Conflict()
	switch {
	case s.report().period != period, before.KeyConflict == c.KeyConflict && slices.Equal(before.Nodes, c.Nodes):
		return nil
	case len(c.Nodes) == 0:
		return s.stored.Conflicts.Delete(s.tp)
	}
	return s.stored.Conflicts.Put(s.tp, c)
}

// conflictAfter returns what a vote leaves of a partition's conflict, and adds to it. It has no nodes if there is none.
func (f *Fetcher) conflictAfter(p KeySource, vote keyVote) StoredConflict {
	c, _ := p.Standing().Conflict()
	others, known := f.others(p)
	c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(node int32) bool {
		return slices.Contains(nodesOf(vote.peers), node) || known && !slices.Contains(others, node)
	})
	if len(c.Nodes) == 0 {
		c = StoredConflict{}
	}

	for _, peer := range vote.differing() {
		found := peer.found
		if len(c.Nodes) == 0 || !c.Lacks && found.lacking() != nil {
			c.KeyConflict = KeyConflict{Topic: p.Topic(), TopicID: p.TP().Topic, Partition: p.TP().Partition, Node: peer.node,
				KeyDifference: *cmp.Or(found.lacking(), found.first()), Lacks: found.lacking() != nil,
				PeerIsWrong: found.wrong[remote] != nil && found.wrong[local] == nil}
		}
		c.Nodes = append(c.Nodes, peer.node)
	}

	slices.Sort(c.Nodes)
	return c
}

// noteConflict stores the outcome of a vote, and reports whether there is a conflict. It tells the peers that differ, which
// may have no reason to compare before the next day.
func (s *Scrubber) noteConflict(ctx context.Context, c *Fetcher, p ScrubTarget, period uint64, vote keyVote) (open bool, err error) {
	now := c.conflictAfter(p, vote)
	if _, known := p.Standing().Conflict(); !known && len(now.Nodes) > 0 {
		s.log.Warn("the last values of a partition's keys differ from those on another broker", "topic", p.Topic(), "partition", p.TP().Partition,
			"reason", now.against(now.Node), "next", "lockstep status")
	}
	if err := p.Standing().setConflict(period, now); err != nil {
		return true, fmt.Errorf("store a conflict of keys (check the disk of data_dir): %w", err)
	}

	for _, peer := range vote.differing() {
		if !peer.disputed {
			c.askStanding(ctx, peer.node, p.TP(), true)
		}
	}
	return len(now.Nodes) > 0, nil
}

// Yield decides a partition's conflict against this broker, on an operator's word: it quarantines the replica. It spares one
// that none of the differing peers serves, because it may have been given up there. Any goroutine may call it.
func (f *Fetcher) Yield(p ScrubTarget) (yielded bool) {
	c, _ := p.Standing().Conflict()
	serving := f.cfg.Peers.Complete(p.TP())
	if !slices.ContainsFunc(c.Nodes, func(node int32) bool { return slices.Contains(serving, node) }) {
		return false
	}

	p.Standing().giveUpFor(c.Nodes)
	p.Quarantine(CauseDivergent.Reasonf("offset %d: %s, and an operator has asked for a rebuild", c.Offset(), c.against(c.Node)))
	return true
}
