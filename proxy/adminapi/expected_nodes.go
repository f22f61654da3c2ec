package adminapi

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// No client retries INVALID_REPLICATION_FACTOR or INVALID_REPLICA_ASSIGNMENT. So a request that lacks only nodes which are about
// to become members waits for them, and then gets a retriable error. To accept it at once would promise replicas that do not exist.

var errNodesExpected = proxy.Errorf(kerr.NotController, "the replicas need a node that has not started or is still joining: lockstep status names it")

// checkWithExpected returns the result of check, or errNodesExpected if check passes once the expected nodes are members.
func checkWithExpected(v *proxy.View, check func(*proxy.View) *proxy.KafkaError) *proxy.KafkaError {
	p := check(v)
	if p == nil || len(v.Expected.Nodes) == 0 {
		return p
	}

	later := *v
	later.Nodes = slices.Clone(v.Nodes)
	for _, id := range v.Expected.Nodes {
		later.Nodes = append(later.Nodes, proxy.Node{ID: id})
	}
	if p := check(&later); p != nil {
		return p
	}
	return errNodesExpected
}

// awaitExpected waits while the check of any of a request's topics returns errNodesExpected. It leaves half of the request's time
// for the change itself.
func awaitExpected[T any](ctx context.Context, r *client.Request, topics []T, check func(*proxy.View, *T) *proxy.KafkaError) {
	deadline, _ := ctx.Deadline()
	r.AwaitView(time.Until(deadline)/2, func(v *proxy.View) bool {
		return len(v.Expected.Nodes) == 0 || !slices.ContainsFunc(topics, func(t T) bool { return check(v, &t) == errNodesExpected })
	})
}
