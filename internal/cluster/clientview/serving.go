package clientview

import (
	"lockstep/fsm"
	"lockstep/proxy"
)

// Metadata names the leader of a new partition before its broker has created it, and peers may publish a new leadership before
// this node does. AboutToLead detects these cases, so that clients wait instead of getting an error.

// AboutToLead implements proxy.Cluster.
func (pb *Publisher) AboutToLead(p proxy.TopicPartition) bool {
	g := pb.GroupOf(p.Topic, p.Partition)
	if g == nil || !pb.monitor.IsRunning() {
		return false
	}
	l := g.Leading.Get()
	tp := fsm.TP(p)
	if l == nil {
		return false
	}
	if pb.applier.Ready(tp, l.Required[tp]) {
		return true
	}

	return pb.monitor.Creates(g, tp)
}
