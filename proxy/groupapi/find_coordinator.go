package groupapi

import (
	"maps"
	"slices"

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

// FindCoordinator 0 to 6. The leader of the catalog coordinates groups and transactions. If the broker cannot authorize the
// request, the response is COORDINATOR_NOT_AVAILABLE and the connection closes, so that the client tries another node. A node
// that is cut off from the majority closes it without a response.
func findCoordinators(r *client.Request, req *kmsg.FindCoordinatorRequest) (kmsg.Response, error) {
	keys := req.CoordinatorKeys
	if r.Version < 4 {
		keys = []string{req.CoordinatorKey}
	}
	var allowed rights.Decisions
	var find finder
	switch req.CoordinatorType {
	case coordinatorOfGroup:
		allowed = r.May().Groups(r.Context, rights.Describe, keys)
		find = ofGroup
	case coordinatorOfTransaction:
		allowed = r.May().DescribeTransactions(r.Context, keys)
		find = ofTransaction
	}
	if i := slices.IndexFunc(keys, func(key string) bool { return allowed.Of(key).Yes() }); i >= 0 {
		awaitCoordinator(r, find, keys[i])
	}
	v := r.Cluster.View()
	if v.Contact == proxy.CutOff { // the majority may have a coordinator; see awaitCoordinator
		return nil, r.RedirectIfOutOfTouch(v)
	}
	nodes := reachableNodes(r, v)
	resp := kmsg.NewPtrFindCoordinatorResponse()
	for _, key := range keys {
		c := kmsg.NewFindCoordinatorResponseCoordinator()
		c.Key = key
		c.NodeID = -1
		c.Port = -1
		id := int32(-1)
		p := errUnknownType
		if find != nil {
			if p = authorizationProblem(allowed.Of(key)); p == nil {
				id, p = find(r, v, nodes, key)
			}
		}
		c.ErrorCode, c.ErrorMessage = p.Wire()
		if p == nil {
			c.NodeID = id
			c.Host = nodes[id].Host
			c.Port = nodes[id].Port
		}
		resp.Coordinators = append(resp.Coordinators, c)
	}
	if r.Version < 4 {
		c := resp.Coordinators[0]
		resp.ErrorCode = c.ErrorCode
		resp.ErrorMessage = c.ErrorMessage
		resp.NodeID = c.NodeID
		resp.Host = c.Host
		resp.Port = c.Port
	}
	if silent := allowed.Unknown(keys); find != nil && silent != nil {
		return resp, r.CloseAfterReply(silent)
	}
	return resp, nil
}

// awaitCoordinator waits until an election is over. If franz-go fails to reach the old coordinator and then gets
// COORDINATOR_NOT_AVAILABLE, it gives up its partitions.
func awaitCoordinator(r *client.Request, find finder, key string) {
	r.AwaitView(client.ElectionWait, func(v *proxy.View) bool {
		_, p := find(r, v, reachableNodes(r, v), key)
		return p != errNoCoordinator || v.Contact == proxy.CutOff
	})
}

// reachableNodes omits nodes that have just died. A client sent to a dead node gives up after a few attempts, and rejoins.
func reachableNodes(r *client.Request, v *proxy.View) map[int32]proxy.Endpoint {
	nodes := v.LiveNodes(r.Listener)
	maps.DeleteFunc(nodes, func(id int32, _ proxy.Endpoint) bool { return r.Cluster.Gone(id) })
	return nodes
}

// A finder returns the node, among the reachable ones, that the client shall ask about a key.
type finder func(r *client.Request, v *proxy.View, nodes map[int32]proxy.Endpoint, key string) (int32, *proxy.KafkaError)

var (
	errUnknownType   = proxy.Errorf(kerr.InvalidRequest, "unknown coordinator type")
	errNoCoordinator = proxy.Errorf(kerr.CoordinatorNotAvailable, "no live node is the coordinator yet")
)

func ofGroup(_ *client.Request, v *proxy.View, nodes map[int32]proxy.Endpoint, _ string) (int32, *proxy.KafkaError) {
	return reachable(v, nodes, v.Coordinator)
}

// ofTransaction refuses new ids while transactions are off (client.Request.TransactionsFor).
func ofTransaction(r *client.Request, v *proxy.View, nodes map[int32]proxy.Endpoint, id string) (int32, *proxy.KafkaError) {
	r.Producer.NoteID(id)
	switch offered, why := r.TransactionsFor(v, id); {
	case offered:
		return reachable(v, nodes, v.Coordinator)
	case why == "":
		return -1, errNoCoordinator
	case r.Version < 4:
		return reachable(v, nodes, v.Self) // this node's InitProducerId then rejects the id
	default:
		return -1, &proxy.KafkaError{Code: kerr.InvalidRequest.Code, Message: r.RefuseTransactions(why)}
	}
}

func reachable(v *proxy.View, nodes map[int32]proxy.Endpoint, id int32) (int32, *proxy.KafkaError) {
	if _, ok := nodes[id]; !ok || !v.CatalogReady && v.Contact == proxy.InTouch { // it is still catching up
		return -1, errNoCoordinator
	}
	return id, nil
}

// errCannotAuthorize is the error while the broker cannot authorize a FindCoordinator.
var errCannotAuthorize = proxy.Errorf(kerr.CoordinatorNotAvailable, "this node's broker is unavailable to authorize this request; try another node")

func authorizationProblem(may rights.Decision) *proxy.KafkaError {
	if may.Unknown() != nil {
		return errCannotAuthorize
	}
	return may.Problem()
}
