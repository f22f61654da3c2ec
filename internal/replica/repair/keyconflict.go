package repair

import (
	"cmp"
	"context"
	"slices"

	"lockstep/fsm"
)

// maxListedConflicts bounds ScrubStatus.KeyConflicts, which is a part of each announcement.
const maxListedConflicts = 8

// KeyConflict is a served partition whose last values differ from those on a peer's broker, and whose replica on this broker is
// not known to be the wrong one.
type KeyConflict struct {
	Topic     string `json:"topic"`
	TopicID   uint64 `json:"topic_id"`
	Partition int32  `json:"partition"`
	Node      int32  `json:"node"` // a peer that differs
	KeyDifference
	// Lacks says that the peer's broker has a last record of a key that this one lacks.
	Lacks bool `json:"lacks,omitempty"`
	// PeerIsWrong says that the peer's replica is known to be wrong, and this one is not.
	PeerIsWrong bool `json:"peer_is_wrong,omitempty"`
}

// TP returns the partition.
func (c KeyConflict) TP() fsm.TP { return fsm.TP{Topic: c.TopicID, Partition: c.Partition} }

// LacksKeys reports whether a listed conflict says that the broker lacks a last record of the partition.
func (s *ScrubStatus) LacksKeys(tp fsm.TP) bool {
	return slices.ContainsFunc(s.KeyConflicts, func(c KeyConflict) bool { return c.Lacks && c.TP() == tp })
}

// conflict is a KeyConflict, with all peers that differ.
type conflict struct {
	KeyConflict
	nodes []int32
}

// showConflict tells status and the peers. They may have no reason to compare before the next day.
func (s *Scrubber) showConflict(ctx context.Context, c *Fetcher, p ScrubTarget, differing []comparedPeer) {
	shown := differing[0]
	if i := slices.IndexFunc(differing, func(peer comparedPeer) bool { return peer.found.lacking() != nil }); i >= 0 {
		shown = differing[i]
	}

	found := shown.found
	d := cmp.Or(found.lacking(), found.first())
	now := conflict{nodes: nodesOf(differing), KeyConflict: KeyConflict{Topic: p.Topic(), TopicID: p.TP().Topic, Partition: p.TP().Partition,
		Node: shown.node, KeyDifference: *d, Lacks: found.lacking() != nil, PeerIsWrong: found.wrong[remote] != nil && found.wrong[local] == nil}}

	p.Standing().setDisputed(true)
	if isNew := s.setConflict(p, &now); isNew {
		s.log.Warn("the last values of a partition's keys differ from those on another broker", "topic", p.Topic(), "partition", p.TP().Partition,
			"reason", d.against(shown.node), "next", "lockstep status")
	}

	for _, peer := range differing {
		if !peer.disputed {
			c.askStanding(ctx, peer.node, p.TP(), true)
		}
	}
}

// setConflict ends the partition's conflict if c is nil. It reports whether there was none before.
func (s *Scrubber) setConflict(p ScrubTarget, c *conflict) (isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	_, had := s.conflicts[p]
	if c == nil {
		delete(s.conflicts, p)
	} else {
		s.conflicts[p] = *c
	}
	return !had
}

// listConflicts begins with the replicas that lack something, because they do not count as complete. s.mu is held.
func (s *Scrubber) listConflicts() (all []KeyConflict) {
	for _, c := range s.conflicts {
		all = append(all, c.KeyConflict)
	}

	slices.SortFunc(all, func(a, b KeyConflict) int {
		return cmp.Or(cmp.Compare(flagByte(b.Lacks), flagByte(a.Lacks)), a.TP().Compare(b.TP()))
	})
	return all[:min(len(all), maxListedConflicts)]
}

// YieldConflicts decides a topic's conflicts against this broker, on an operator's word: it quarantines those replicas. It spares
// a partition that none of the differing peers serves any more, because it may have been given up there. It returns the topic's
// id, and whether it has quarantined anything. Any goroutine may call it.
func (s *Scrubber) YieldConflicts(c *Fetcher, topic string) (id uint64, yielded bool) {
	ofTopic := make(map[ScrubTarget]conflict)
	s.mu.Lock()
	for p, found := range s.conflicts {
		if found.Topic == topic {
			ofTopic[p] = found
		}
	}
	s.mu.Unlock()

	for p, found := range ofTopic {
		serving := c.cfg.Peers.Complete(p.TP())
		if !slices.ContainsFunc(found.nodes, func(node int32) bool { return slices.Contains(serving, node) }) {
			continue
		}

		s.setConflict(p, nil)
		p.Standing().giveUpFor(found.nodes)
		p.Quarantine(CauseDivergent.Reasonf("offset %d: %s, and an operator has asked for a rebuild", found.Offset(), found.against(found.Node)))
		id, yielded = found.TopicID, true
	}
	return id, yielded
}
