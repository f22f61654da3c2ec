package requests

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// permissionsSettle is the time after a change of the ACLs in which a connection may still have an earlier permission in its cache.
// The extra second is for a broker that applies a change after it has confirmed it.
const permissionsSettle = rights.Lifetime + time.Second

// TailSource has the batches that this node has acknowledged ahead of its broker, and the tails of its logs. The methods have the
// contracts of proxy.Tails, where AwaitPromised is called AwaitBroker.
type TailSource interface {
	AwaitPromised(ctx context.Context, partitions []fsm.TP, poll time.Duration) (failed []int)
	WatchTails(partitions []fsm.TP, wake chan<- struct{}) (stop func(), ok bool)
	ReadTail(into []kafkawire.Batch, tp fsm.TP, offset int64) (batches []kafkawire.Batch, end int64, ok bool)
}

// BrokerAccess is what the node knows of the ACLs and quotas in its broker.
type BrokerAccess interface {
	// HasNoQuotas reports whether the broker is known to have no quota for any user or client id.
	HasNoQuotas() bool
	// SettledFor reports whether the broker has had the catalog's ACLs, quotas and users for at least d.
	SettledFor(d time.Duration) bool
}

// Tails implements proxy.Tails, and decides when a Fetch may be served from memory. All fields are required.
type Tails struct {
	Source TailSource
	Access BrokerAccess

	// AcknowledgeAtCommit and AuthorizerHasACLs are the node's settings.
	AcknowledgeAtCommit bool
	AuthorizerHasACLs   bool

	// BrokerIsKafka reports whether the running broker is known to be Apache Kafka.
	BrokerIsKafka func() bool
	// BrokerLimitsBySettings reports whether the broker's own settings may impose a quota. It is valid while BrokerIsKafka is true.
	BrokerLimitsBySettings func() bool
}

var _ proxy.Tails = (*Tails)(nil)

// MayReadTails reports whether a Fetch may bypass the broker now. authorizes says that the broker may have an authorizer.
func (t *Tails) MayReadTails(authorizes bool) bool {
	if !t.AcknowledgeAtCommit || !t.BrokerIsKafka() {
		return false
	}
	if t.BrokerLimitsBySettings() || !t.Access.HasNoQuotas() {
		return false // the broker can enforce a quota only on the requests that it gets
	}
	if !authorizes {
		return t.Access.SettledFor(0) // the quotas are known
	}
	if !t.AuthorizerHasACLs {
		return false // the node never hears of a change in such an authorizer
	}
	return t.Access.SettledFor(permissionsSettle)
}

// AwaitBroker implements proxy.Tails.
func (t *Tails) AwaitBroker(ctx context.Context, partitions []proxy.TopicPartition, poll time.Duration) []int {
	return t.Source.AwaitPromised(ctx, asTPs(partitions), poll)
}

// WatchTails implements proxy.Tails.
func (t *Tails) WatchTails(partitions []proxy.TopicPartition, wake chan<- struct{}) (stop func(), ok bool) {
	return t.Source.WatchTails(asTPs(partitions), wake)
}

// ReadTail implements proxy.Tails.
func (t *Tails) ReadTail(into []kafkawire.Batch, p proxy.TopicPartition, offset int64) ([]kafkawire.Batch, int64, bool) {
	return t.Source.ReadTail(into, fsm.TP(p), offset)
}

func asTPs(partitions []proxy.TopicPartition) []fsm.TP {
	tps := make([]fsm.TP, len(partitions))
	for i, p := range partitions {
		tps[i] = fsm.TP(p)
	}
	return tps
}
