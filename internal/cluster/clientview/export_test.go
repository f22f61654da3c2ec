package clientview

import (
	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
)

// The tests that run whole nodes see this much of the inside.

func (pb *Publisher) LocalGroupLeader(g *raftnode.Group, announced map[int32]*announce.Announcement) (int32, *announce.GroupReport) {
	return pb.localGroupLeader(g, announced)
}

func (pb *Publisher) PreviousSettings(t *fsm.CatalogTopic) func(int32) (map[string]string, bool) {
	return pb.previousSettings(t)
}
