package node

import (
	"context"
	"errors"
	"fmt"

	"lockstep/configs"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/advice"
)

var errAwaitingBroker = errors.New("waiting for the broker, which shows whether this node had a cluster before")

// bootstrap says who starts a new cluster. A takeover cannot wait for every peer, because clients wait for it; it has the check
// of Objection instead.
func bootstrap(cfg configs.Config) raftnode.Bootstrap {
	early := func() bool {
		_, allowed := cfg.NewClusterFile()
		return allowed || cfg.TakesOver()
	}
	return raftnode.Bootstrap{Founders: cfg.Raft.Founders, AllPeers: cfg.Raft.BootstrapQuorum == configs.QuorumAll, MayStartEarly: early}
}

// Objection implements raftnode.LocalBroker. It returns why this node must not bootstrap a new cluster, or "". Only the broker's
// topics distinguish a first start from a lost data_dir, after which a new cluster would lack the old offsets and ACLs.
func (c brokerCheck) Objection(ctx context.Context, silentPeers bool) (string, error) {
	file, allowed := c.cfg.NewClusterFile()
	if allowed {
		return "", nil
	}
	if !c.health.State().Up {
		return "", fmt.Errorf("%w%swait while the broker starts; if it does not, read its log", errAwaitingBroker, advice.Next)
	}
	topic, empty, err := foreigntopics.New(c.cfg.Node.ID, nil, scannedBroker{c.localBroker}).Claimed(ctx)
	var sign string
	switch {
	case err != nil:
		return "", fmt.Errorf("%w: %w", errAwaitingBroker, err)
	case topic != "":
		sign = fmt.Sprintf("topic %q on its broker belongs to a Lockstep cluster", topic)
	case empty && silentPeers && c.cfg.TakesOver():
		// A node that bootstraps alone is its own majority, so it would start a second cluster after losing its whole machine.
		sign = "its broker has no topic to take over"
	default:
		return "", nil
	}
	state := fmt.Sprintf("this node has no state, and %s: it may have lost its data_dir, and it will not bootstrap a second cluster", sign)
	if len(c.cfg.Raft.Peers) <= 1 {
		return state + advice.Next + fmt.Sprintf("if data_dir is wrong or not mounted, correct that. If this is the cluster's only machine, "+
			"`sudo lockstep leave --keep-this-broker --force` gives the broker its clients back, with its records and offsets; "+
			"to start a new cluster on it instead, create the empty file %s. If other nodes have its cluster, list them in raft.peers, "+
			"start them, and run `lockstep members replace %d` on one of them", file, c.cfg.Node.ID), nil
	}
	return state + advice.Next + fmt.Sprintf(
		"if data_dir is wrong or not mounted, correct that. If other nodes have its cluster, list them in raft.peers, start them, and "+
			"run `lockstep members replace %d` on one of them. If no node has state, create the empty file %s "+
			"on this node", c.cfg.Node.ID, file), nil
}
