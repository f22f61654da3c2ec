// Package groupapi serves the requests about consumer groups.
//
// The catalog's leader coordinates all consumer groups: it manages their members
// (internal/coordinator), and the catalog holds what they have committed. Other nodes
// answer NOT_COORDINATOR, and the client looks for the coordinator again. The local
// broker only says what the client may do.
//
// In a cluster of mixed builds each node's broker manages the members of its share of
// the consumer groups. The files mixed*.go serve that, and can go when no build without
// View.CatalogCoordinates is upgraded any more.
package groupapi

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/coordinator"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// API serves the requests about consumer groups that reach one node.
type API struct {
	// JoinWait is how long the first generation at a new broker waits for members, in a
	// cluster of mixed builds.
	JoinWait time.Duration

	takeovers     takeovers
	lastHeartbeat atomic.Pointer[time.Time] // nil before the first
}

// New returns the API of a node.
func New() *API {
	return &API{JoinWait: takeoverJoins, takeovers: takeovers{groups: make(map[string]*takeover)}}
}

// Handlers returns the handler of each API by its key.
func (a *API) Handlers() map[kmsg.Key]client.Handler {
	return map[kmsg.Key]client.Handler{
		kmsg.ConsumerGroupDescribe:  client.Handle(consumerGroupDescribe),
		kmsg.ConsumerGroupHeartbeat: client.Handle(consumerGroupHeartbeat),
		kmsg.DeleteGroups:           either(rights.Delete, deleteGroups, mixedDeleteGroups),
		kmsg.DescribeGroups:         either(rights.Describe, describeGroups, mixedDescribeGroups),
		kmsg.FindCoordinator:        client.Handle(findCoordinators),
		kmsg.Heartbeat:              either(rights.Read, a.heartbeat, a.mixedHeartbeat),
		kmsg.JoinGroup:              either(rights.Read, joinGroup, a.mixedJoinGroup),
		kmsg.LeaveGroup:             either(rights.Read, leaveGroup, mixedLeaveGroup),
		kmsg.ListGroups:             client.Handle(listGroups),
		kmsg.OffsetCommit:           either(rights.Read, offsetCommit, a.mixedOffsetCommit),
		kmsg.OffsetDelete:           either(rights.Delete, offsetDelete, mixedOffsetDelete),
		kmsg.OffsetFetch:            client.Handle(offsetFetch),
		kmsg.SyncGroup:              either(rights.Read, syncGroup, a.mixedSyncGroup),
	}
}

// either returns the handler of an API that is served in two ways, and needs op on its consumer groups.
func either[T kmsg.Request](op rights.Operations, catalog, brokers func(*client.Request, T) (kmsg.Response, error)) client.Handler {
	return client.Handle(func(r *client.Request, req T) (kmsg.Response, error) {
		if r.Cluster.View().CatalogCoordinates {
			return catalog(r, req)
		}
		if code := barredByHost(r, op, req); code != 0 {
			return client.AnswerCode(req, code), nil
		}
		return brokers(r, req)
	})
}

// coordinatorHere returns the coordinator, if this node is the catalog's leader, or else
// the error after which clients look for it again.
func coordinatorHere(r *client.Request) (*coordinator.Coordinator, int16) {
	v := r.Cluster.View()
	switch id := v.Coordinator(""); {
	case id == -1, !v.CatalogReady:
		return nil, kerr.CoordinatorNotAvailable.Code
	case id != v.Self:
		return nil, kerr.NotCoordinator.Code
	}
	c := r.Cluster.GroupCoordinator()
	if c == nil {
		return nil, kerr.CoordinatorNotAvailable.Code
	}
	return c, 0
}

// coordinatorFor is coordinatorHere for a client that needs a right on a consumer group.
func coordinatorFor(r *client.Request, op rights.Operations, group string) (*coordinator.Coordinator, int16) {
	c, code := coordinatorHere(r)
	if code == 0 {
		code = r.May().Group(r.Context, op, group).Code(kerr.CoordinatorNotAvailable)
	}
	return c, code
}

// groupRights returns the error of each consumer group for a client that needs a right on it. If
// there is an error code already, the broker is not asked.
func groupRights(r *client.Request, code int16, op rights.Operations, groups []string) func(group string) int16 {
	if code != 0 {
		return func(string) int16 { return code }
	}
	allowed := r.May().Groups(r.Context, op, groups)
	return func(group string) int16 { return allowed.Of(group).Code(kerr.CoordinatorNotAvailable) }
}

// groupOperations returns what the client may do with each consumer group, if it wants to know.
func groupOperations(r *client.Request, wanted bool, groups []string) func(group string) int32 {
	if !wanted || len(groups) == 0 {
		return func(string) int32 { return rights.NoOperations }
	}
	return r.May().GroupOperations(r.Context, groups)
}

// sender describes the client as a member of consumer groups.
func sender(r *client.Request) coordinator.Client {
	c := coordinator.Client{Host: "/" + r.Host}
	if r.ClientID != nil {
		c.ID = *r.ClientID
	}
	return c
}

// replyOrRefuse returns the function that answers a request which waits for other
// members. If the connection ends first, refusal is the answer.
func replyOrRefuse(r *client.Request, refusal kmsg.Response) func(kmsg.Response) {
	stop := context.AfterFunc(r.Context, func() { r.Reply(refusal) })
	return func(resp kmsg.Response) {
		stop()
		r.Reply(resp)
	}
}

// catalogTimeout bounds the wait for the catalog.
const catalogTimeout = 10 * time.Second

// catalogCode is what clients are told of an error of the catalog. Codes about consumer
// groups are passed on. Any other error means that the coordinator is not available.
func catalogCode(err error) int16 {
	switch code, _ := proxy.AsKafkaError(err).Wire(); code {
	case 0, kerr.NotCoordinator.Code, kerr.GroupIDNotFound.Code:
		return code
	}
	return kerr.CoordinatorNotAvailable.Code
}
