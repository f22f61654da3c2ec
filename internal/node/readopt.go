package node

import (
	"lockstep/internal/adopt/readopt"
	"lockstep/internal/replica/foreigntopics"
)

func (n *Node) newReadopter() *readopt.Readopter {
	return &readopt.Readopter{
		Self:     n.cfg.Node.ID,
		Node:     n.raft,
		Requests: n.parts.Requests,
		Replicas: n.replicas.rebuilder,
		Topics:   n.replicas.topics,
		Broker:   n.broker,
		Scanner:  foreigntopics.New(n.cfg.Node.ID, n.replicas.topics, scannedBroker{n.broker}),
		AbortIn:  n.parts.Transactions.AbortIn,
		Save:     n.safe.saved.SaveLosses,
		Log:      n.log.Named("cluster"),
	}
}
