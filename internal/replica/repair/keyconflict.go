package repair

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/codec"
	"lockstep/internal/sys/advice"
)

// A conflict is a difference in the last values of keys that the vote has not decided against the local replica. It is stored on
// disk, because the differing peer may go down while it has the only copy of a value. A conflict ends when that peer agrees or is
// no longer a replica, or when the local replica is empty.

// maxListedConflicts bounds ScrubStatus.KeyConflicts, which is a part of each announcement.
const maxListedConflicts = 8

// KeyConflict describes a partition's conflict.
type KeyConflict struct {
	Topic     string `json:"topic"`     // the topic's name
	TopicID   uint64 `json:"topic_id"`  // Lockstep's topic number, not Kafka's UUID
	Partition int32  `json:"partition"` // the partition's number
	Node      int32  `json:"node"`      // a peer whose replica differs
	KeyDifference
	// MissingLocally is true if the peer's broker has a key's last record, and this node's broker does not.
	MissingLocally bool `json:"lacks,omitempty"`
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

// ListConflicts sets the conflicts of a status. Replicas that are missing a record come first, because they matter most to an operator.
func (s *ScrubStatus) ListConflicts(conflicts iter.Seq[KeyConflict]) {
	s.AllKeyConflicts = slices.SortedFunc(conflicts, func(a, b KeyConflict) int {
		return cmp.Or(cmp.Compare(codec.Flag(b.MissingLocally), codec.Flag(a.MissingLocally)), a.TP().Compare(b.TP()))
	})
	s.KeyConflictCount = len(s.AllKeyConflicts)
	s.KeyConflicts = s.AllKeyConflicts[:min(s.KeyConflictCount, maxListedConflicts)]
}

// MayMissKeys reports whether the capped list says, or leaves open, that the broker is missing a key's last record in the partition.
// It serves to word a finding, and no decision may use it.
func (s *ScrubStatus) MayMissKeys(tp fsm.TP) bool {
	listed := len(s.KeyConflicts)
	if 0 < listed && listed < s.KeyConflictCount && s.KeyConflicts[listed-1].MissingLocally {
		return true
	}
	return slices.ContainsFunc(s.KeyConflicts, func(c KeyConflict) bool { return c.MissingLocally && c.TP() == tp })
}

// Conflict returns the replica's conflict, if it has one.
func (s *ReplicaTrust) Conflict() (StoredConflict, bool) { return s.stored.Conflicts.Get(s.tp) }

// setConflict stores a conflict, or deletes the stored one if c has no nodes. It does nothing if the period in which c was found
// has ended.
func (s *ReplicaTrust) setConflict(period uint64, c StoredConflict) error {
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

// conflictAfter returns the partition's conflict, updated with the results of a vote. A result without nodes means no conflict.
func (f *Fetcher) conflictAfter(p KeySource, vote keyVote) StoredConflict {
	c, _ := p.Trust().Conflict()
	others, known := f.others(p)
	c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(node int32) bool {
		return slices.Contains(nodesOf(vote.peers), node) || known && !slices.Contains(others, node)
	})
	if len(c.Nodes) == 0 {
		c = StoredConflict{}
	}

	for _, peer := range vote.differing() {
		found := peer.found
		if len(c.Nodes) == 0 || !c.MissingLocally && found.firstMissing() != nil {
			c.KeyConflict = KeyConflict{Topic: p.Topic(), TopicID: p.TP().Topic, Partition: p.TP().Partition, Node: peer.node,
				KeyDifference: *cmp.Or(found.firstMissing(), found.first()), MissingLocally: found.firstMissing() != nil,
				PeerIsWrong: found.wrong[remote] != nil && found.wrong[local] == nil}
		}
		c.Nodes = append(c.Nodes, peer.node)
	}

	slices.Sort(c.Nodes)
	return c
}

// noteConflict stores the outcome of a vote, and reports whether there is a conflict. It notifies the differing peers, because
// they might otherwise not compare their replicas until the next day.
func (s *Scrubber) noteConflict(ctx context.Context, c *Fetcher, p ScrubTarget, period uint64, vote keyVote) (open bool, err error) {
	now := c.conflictAfter(p, vote)
	if _, known := p.Trust().Conflict(); !known && len(now.Nodes) > 0 {
		s.log.Warn("the last values of a partition's keys differ from those on another broker", "topic", p.Topic(), "partition", p.TP().Partition,
			"reason", now.against(now.Node), "next", "lockstep status")
	}
	if err := p.Trust().setConflict(period, now); err != nil {
		return true, fmt.Errorf("store a key conflict (check the disk of data_dir): %w", err)
	}

	for _, peer := range vote.differing() {
		if !peer.disputed {
			c.askTrust(ctx, peer.node, p.TP(), true)
		}
	}
	return len(now.Nodes) > 0, nil
}

// ResolveAgainstLocal decides a partition's conflict against this broker at an operator's request, by quarantining the replica. It
// does nothing if none of the differing peers serves the partition, because their replicas may already have been quarantined. Any
// goroutine may call it.
func (f *Fetcher) ResolveAgainstLocal(p ScrubTarget) (quarantined bool) {
	c, _ := p.Trust().Conflict()
	serving := f.cfg.Peers.Sources(p.TP())
	if !slices.ContainsFunc(c.Nodes, func(node int32) bool { return slices.Contains(serving, node) }) {
		return false
	}

	p.Trust().preferSources(c.Nodes)
	p.Quarantine(CauseDivergent.Reasonf("offset %d: %s, and an operator has asked for a rebuild", c.Offset(), c.against(c.Node)))
	return true
}

// WhyManual says why only an operator may rebuild a topic. It is empty if the topic has none of the conflicts.
func WhyManual(conflicts []KeyConflict, topic uint64) string {
	if !slices.ContainsFunc(conflicts, func(c KeyConflict) bool { return c.TopicID == topic }) {
		return ""
	}
	return "the brokers differ in the last values of its keys, and a rebuild would discard this broker's values" +
		advice.Next + "keep all brokers' files, and decide which is right, as in docs/operating/quarantine.md#key-conflicts"
}
