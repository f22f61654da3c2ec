package node

import (
	"context"

	"lockstep/internal/broker"
	"lockstep/internal/replica/retention"
	"lockstep/internal/sys/finding"
)

func (n *Node) newRetention() *retention.Enforcer {
	return retention.New(retention.Config{Self: n.cfg.Node.ID, CheckInterval: n.cfg.Topics.RetentionCheckInterval,
		Defaults: func() (map[string]string, bool) {
			s := n.topics.State()
			return s.Merged, s.Complete
		},
		DeleteByMs:  n.parts.Monitor.DeleteByMs,
		Limitations: n.broker.limitations.Get, Away: n.parts.Monitor.Away, Copies: n.parts.Monitor,
		Broker: n.broker, Applier: n.applier, Topics: n.replicas.topics, Peers: n.replicas.fetcher,
		Proposer: n.parts.Requests, Logger: n.log}, n.raft)
}

// These two wrappers resolve n.retention on each call: the monitor and the adopter are created before it.
func (n *Node) retentionFindings() []finding.Finding        { return n.retention.Findings() }
func (n *Node) handBackRetention(ctx context.Context) error { return n.retention.HandBack(ctx) }

func (b *localBroker) keepsDeletedRecords() bool {
	return broker.KeepsDeletedRecords(b.limitations.Get())
}

// awaitMarkers waits until the local broker has all committed markers and no open transaction, for lockstep leave.
func (n *Node) awaitMarkers(ctx context.Context) error {
	return n.applier.AwaitMarkers(ctx, func(group uint32) bool { return n.parts.Monitor.Away(n.raft.Group(group)) })
}
