package client

import (
	"time"

	"lockstep/proxy"
)

// A request waits for a partition that the local broker is creating, which saves its client a retry. But the connection's
// other partitions wait with it, and a large topic takes a broker minutes. These limits keep them flowing.
const (
	// maxWaitBesideServed applies to a request that also names a partition that is served.
	maxWaitBesideServed = 250 * time.Millisecond
	// noWaitAfterTimeout is how long a connection that has waited in vain gets its errors at once, as from Kafka.
	noWaitAfterTimeout = time.Minute
)

// AllCreated returns the condition that this node's broker is creating none of the partitions.
func AllCreated(asked Partitions) func(*proxy.View) bool {
	return func(v *proxy.View) bool {
		for topic, partition := range asked {
			if v.Creates(v.Topics.Named(topic), partition) {
				return false
			}
		}
		return true
	}
}

// awaitCreated waits at most for limit until the local broker has created the partitions.
func (r *Request) awaitCreated(limit time.Duration, v *proxy.View, asked Partitions) {
	if time.Since(r.waits.inVain) < noWaitAfterTimeout {
		return
	}

	for topic, partition := range asked {
		if v.Leads(v.Topics.Named(topic), partition) {
			limit = min(limit, maxWaitBesideServed)
			break
		}
	}

	if !r.AwaitView(limit, AllCreated(asked)) {
		r.waits.inVain = time.Now()
	}
}
