package node

import (
	"context"
	"fmt"

	"lockstep/configs"
	"lockstep/internal/foreigntopics"
)

// Objection implements raftnode.LocalBroker. A lone founder is a majority by itself, also after its
// cluster has grown. So only its broker can tell its first start from one after the loss of data_dir.
// A node that merely has no peers was not meant to grow, and founds without asking.
func (w brokerCheck) Objection(ctx context.Context, hasPeers bool) string {
	takesOver := w.cfg.Topics.Adopt == configs.AdoptAll
	file, allowed := w.cfg.NewClusterFile()
	if allowed || !w.cfg.FoundsAlone() || !takesOver && len(w.cfg.Raft.Founders) == 0 {
		return ""
	}
	const asks = "waiting for the broker, which shows whether this node had a cluster before"
	if !w.health.State().Up {
		return asks
	}
	topic, empty, err := foreigntopics.New(w.cfg.Node.ID, nil, surveyedBroker{w.localBroker}).Claimed(ctx)
	var sign string
	switch {
	case err != nil:
		return fmt.Sprintf("%s: %v", asks, err)
	case topic != "":
		sign = fmt.Sprintf("topic %q on its broker belongs to a Lockstep cluster", topic)
	case empty && takesOver && hasPeers: // as after the loss of the whole machine
		sign = "its broker has no topic to take over"
	default:
		return ""
	}
	next := "list one of them in raft.peers and restart this one"
	if hasPeers {
		next = "start all nodes of raft.peers"
	}
	return fmt.Sprintf("this node has no state, and %s: it may have lost its data_dir, and founds no second cluster. "+
		"If other nodes have its cluster, %s, and run `lockstep members replace %d` there. "+
		"If no other node has state, create the empty file %s", sign, next, w.cfg.Node.ID, file)
}
