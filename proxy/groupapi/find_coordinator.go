package groupapi

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

const (
	coordinatorOfGroup       = 0
	coordinatorOfTransaction = 1
)

// FindCoordinator 0 to 6. If the broker does not say whether the client may ask, the
// coordinator is not available, and the client is sent to another node. A node that is cut off
// closes the connection. Deviation from Kafka:
// transactions have no coordinator (client.NoTransactions).
func findCoordinators(r *client.Request, req *kmsg.FindCoordinatorRequest) (kmsg.Response, error) {
	keys := req.CoordinatorKeys
	if r.Version < 4 {
		keys = []string{req.CoordinatorKey}
	}
	denied := func(string) *proxy.KafkaError { return nil }
	var silent error
	switch req.CoordinatorType {
	case coordinatorOfGroup:
		allowed := r.May().Groups(r.Context, rights.Describe, keys)
		denied, silent = func(key string) *proxy.KafkaError { return hiddenCoordinator(allowed.Of(key)) }, allowed.Unknown(keys)
		if slices.ContainsFunc(keys, func(key string) bool { return denied(key) == nil }) {
			awaitCoordinator(r)
		}
	case coordinatorOfTransaction:
		denied = refusedTransactions(r, keys)
	}
	v := r.Cluster.View()
	if v.Contact == proxy.CutOff { // the majority may have one; see awaitCoordinator
		return nil, r.SendAwayBy(v)
	}
	nodes := reachableNodes(r, v)
	resp := kmsg.NewPtrFindCoordinatorResponse()
	for _, key := range keys {
		c := kmsg.NewFindCoordinatorResponseCoordinator()
		c.Key, c.NodeID, c.Port = key, -1, -1
		id, p := findCoordinator(v, nodes, req.CoordinatorType)
		p = cmp.Or(denied(key), p)
		if c.ErrorCode, c.ErrorMessage = p.Wire(); p == nil {
			c.NodeID, c.Host, c.Port = id, nodes[id].Host, nodes[id].Port
		}
		resp.Coordinators = append(resp.Coordinators, c)
	}
	if r.Version < 4 {
		c := resp.Coordinators[0]
		resp.ErrorCode, resp.ErrorMessage, resp.NodeID, resp.Host, resp.Port = c.ErrorCode, c.ErrorMessage, c.NodeID, c.Host, c.Port
	}
	if silent != nil {
		return resp, r.CloseAfterReply(silent)
	}
	return resp, nil
}

// electionWait is longer than an election takes, and shorter than clients' timeouts.
const electionWait = 1500 * time.Millisecond

// awaitCoordinator waits until an election is over. If franz-go tries the dead node and then
// hears that there is no coordinator, it gives its partitions up.
func awaitCoordinator(r *client.Request) {
	r.AwaitView(electionWait, func(v *proxy.View) bool {
		_, p := findCoordinator(v, reachableNodes(r, v), coordinatorOfGroup)
		return p == nil || v.Contact == proxy.CutOff
	})
}

// reachableNodes leaves out nodes that have just died. A client that is sent to one gives up
// after a few attempts, and joins again.
func reachableNodes(r *client.Request, v *proxy.View) map[int32]proxy.Endpoint {
	nodes := v.LiveNodes(r.Listener)
	maps.DeleteFunc(nodes, func(id int32, _ proxy.Endpoint) bool { return r.Cluster.Gone(id) })
	return nodes
}

func findCoordinator(v *proxy.View, nodes map[int32]proxy.Endpoint, kind int8) (int32, *proxy.KafkaError) {
	id := v.Self // which refuses the transaction
	switch kind {
	case coordinatorOfGroup:
		id = v.Coordinator
	case coordinatorOfTransaction:
	default:
		return -1, proxy.Errorf(kerr.InvalidRequest, "unknown coordinator type")
	}
	if _, ok := nodes[id]; !ok || !v.CatalogReady && v.Contact == proxy.InTouch { // it is still catching up
		return -1, proxy.Errorf(kerr.CoordinatorNotAvailable, "no live node coordinates this consumer group yet")
	}
	return id, nil
}

// errHidden is the error while the broker does not say whether the client may know a coordinator.
var errHidden = proxy.Errorf(kerr.CoordinatorNotAvailable, "this node's broker is unavailable to authorize this request; try another node")

func hiddenCoordinator(may rights.Verdict) *proxy.KafkaError {
	if may.Unknown() != nil {
		return errHidden
	}
	return may.Problem()
}

// refusedTransactions returns the errors of transactional ids. Before version 4 a client that has
// the right gets none.
func refusedTransactions(r *client.Request, keys []string) func(key string) *proxy.KafkaError {
	if r.Version >= 4 && len(keys) > 0 {
		r.NoteTransaction()
	}
	allowed := r.May().DescribeTransactions(r.Context, keys)
	refused := proxy.Errorf(kerr.InvalidRequest, client.NoTransactions)
	return func(key string) *proxy.KafkaError {
		if may := allowed.Of(key); may.No() || r.Version < 4 {
			return hiddenCoordinator(may)
		}
		return refused
	}
}
