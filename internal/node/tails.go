package node

import (
	"context"
	"time"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// permissionsSettle is the time after a change of the ACLs in which a connection may still have an earlier permission in its cache.
// The extra second is for a broker that applies a change after it has confirmed it.
const permissionsSettle = rights.Lifetime + time.Second

// tails implements proxy.Tails.
type tails struct{ n *Node }

func asTPs(partitions []proxy.TopicPartition) []fsm.TP {
	tps := make([]fsm.TP, len(partitions))
	for i, p := range partitions {
		tps[i] = fsm.TP(p)
	}
	return tps
}

func (t tails) AwaitBroker(ctx context.Context, partitions []proxy.TopicPartition, poll time.Duration) []int {
	return t.n.applier.Promises().AwaitPromised(ctx, asTPs(partitions), poll)
}

// MayReadTails leaves the reads to an authorizer without ACLs, because the node never hears of a change there. It also leaves
// them to a broker that may have a quota, which the broker can enforce only on the requests that it gets.
func (t tails) MayReadTails(authorizes bool) bool {
	n := t.n
	switch {
	case n.cfg.Acknowledge != configs.AcknowledgeCommit, !n.broker.features.isKafka.Load():
		return false
	case n.broker.features.limitsBySettings.Load(), !n.access.HasNoQuotas():
		return false
	case !authorizes:
		return n.access.SettledFor(0) // the quotas are known
	}
	return n.cfg.Broker.AuthorizerHasACLs && n.access.SettledFor(permissionsSettle)
}

func (t tails) WatchTails(partitions []proxy.TopicPartition, wake chan<- struct{}) (stop func(), ok bool) {
	return t.n.applier.Promises().WatchTails(asTPs(partitions), wake)
}

func (t tails) ReadTail(into []kafkawire.Batch, p proxy.TopicPartition, offset int64) ([]kafkawire.Batch, int64, bool) {
	return t.n.applier.Promises().ReadTail(into, fsm.TP(p), offset)
}
