package monitor

import (
	"math"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// A partition's leader epoch follows the term of its Raft group (see fsm.RisingEpochsLevel). Only a term that had a leader counts.
// A candidate's term may come to nothing, and clients that had seen its epoch would then ignore the leader that still serves.

// latestTerm returns the highest term in which this node has known a leader of the group. Only buildView calls it.
func (m *Monitor) latestTerm(g *raftnode.Group, last map[int32]*Announcement) uint64 {
	term := &m.views.terms[g.ID]
	if *term == 0 { // the epochs must not fall when a node restarts
		*term = g.LastLogTerm()
	}
	if _, report := AnnouncedLeader(g.ID, last); report != nil {
		*term = max(*term, report.Term)
	}
	return *term
}

// epochRise returns proxy.Partition.EpochRise for a partition of a topic in a Raft group.
func (in *topicInputs) epochRise(t *fsm.CatalogTopic, group uint32) int32 {
	if !in.epochsRise || int(group) >= len(in.terms) {
		return 0
	}
	return int32(min(uint64(t.EpochOffset)+max(in.terms[group], 1), math.MaxInt32))
}

// HighestTerm returns the highest term of any Raft group that the view's leader epochs include, or 0 if they do not rise yet.
func (pub *Published) HighestTerm() uint64 {
	if !pub.topics.inputs.epochsRise {
		return 0
	}
	return slices.Max(pub.topics.inputs.terms)
}
