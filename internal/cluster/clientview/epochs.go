package clientview

import (
	"math"
	"slices"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
)

// A partition's leader epoch follows the term of its Raft group (see fsm.RisingEpochsLevel). Only a term that had a leader counts.
// A candidate's term may come to nothing, and clients that had seen its epoch would then ignore the leader that still serves. The
// same would happen after the term of a node from another cluster, whose announcements may arrive before it is rejected.

// superseded reports whether a leader's report is from a term before that of the last entry in this node's log.
func superseded(g *raftnode.Group, report *announce.GroupReport) bool {
	return outdatedTerm(g, report) && report.Term < g.LastLogTerm()
}

// shownTerm returns the term of the leader that the view names, whose report may be nil. Without a leader it returns the latest
// term that is known to have had one. Only buildView calls it.
func (pb *Publisher) shownTerm(g *raftnode.Group, report *announce.GroupReport) uint64 {
	term := &pb.terms[g.ID]
	if report != nil {
		*term = report.Term
	} else {
		*term = max(*term, g.LastLogTerm())
	}
	return *term
}

// epochRise returns proxy.Partition.EpochRise for the partitions of a Raft group.
func (in *topicInputs) epochRise(group uint32) int32 {
	if int(group) >= len(in.terms) {
		return 0
	}
	return int32(min(max(in.terms[group], 1), math.MaxInt32))
}

// HighestTerm returns the highest term of any Raft group that the view's leader epochs include.
func (pub *Published) HighestTerm() uint64 {
	return slices.Max(pub.topics.inputs.terms)
}
