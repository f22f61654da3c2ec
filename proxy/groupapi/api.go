// Package groupapi serves the requests about consumer groups, share groups and streams groups.
//
// The leader of the catalog coordinates all groups (internal/groups/coordinator), and the catalog stores their offsets. Other
// nodes return NOT_COORDINATOR, and the client looks for the coordinator again. The local broker only authorizes the client.
package groupapi

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// API serves the requests about consumer groups that reach one node.
type API struct {
	createTopics  CreateTopics
	lastHeartbeat atomic.Pointer[time.Time] // nil before the first
}

// New returns the API of a node.
func New(create CreateTopics) *API { return &API{createTopics: create} }

// Handlers returns the handler of each API by its key.
func (a *API) Handlers() map[kmsg.Key]client.Handler {
	return map[kmsg.Key]client.Handler{
		kmsg.ConsumerGroupDescribe:  client.Handle(consumerGroupDescribe),
		kmsg.ConsumerGroupHeartbeat: client.Handle(consumerGroupHeartbeat),
		kmsg.DeleteGroups:           client.Handle(deleteGroups),
		kmsg.DescribeGroups:         client.Handle(describeGroups),
		kmsg.FindCoordinator:        client.Handle(findCoordinators),
		kmsg.Heartbeat:              client.Handle(a.heartbeat),
		kmsg.JoinGroup:              client.Handle(joinGroup),
		kmsg.LeaveGroup:             client.Handle(leaveGroup),
		kmsg.ListGroups:             client.Handle(listGroups),
		kmsg.OffsetCommit:           client.Handle(offsetCommit),
		kmsg.OffsetDelete:           client.Handle(offsetDelete),
		kmsg.OffsetFetch:            client.Handle(offsetFetch),
		kmsg.SyncGroup:              client.Handle(syncGroup),

		kmsg.ShareGroupHeartbeat:       client.Handle(shareGroupHeartbeat),
		kmsg.ShareGroupDescribe:        client.Handle(shareGroupDescribe),
		kmsg.DescribeShareGroupOffsets: client.Handle(describeShareOffsets),
		kmsg.AlterShareGroupOffsets:    client.Handle(alterShareOffsets),
		kmsg.DeleteShareGroupOffsets:   client.Handle(deleteShareOffsets),

		kmsg.StreamsGroupHeartbeat: client.Handle(a.streamsGroupHeartbeat),
		kmsg.StreamsGroupDescribe:  client.Handle(streamsGroupDescribe),
	}
}

// coordinatorHere returns the coordinator, if this node is the catalog's leader, or else
// the error after which clients look for it again.
func coordinatorHere(r *client.Request) (proxy.Coordinator, int16) {
	if code := r.CoordinatorCode(r.CoordinatorView()); code != 0 {
		return nil, code
	}
	c := r.Cluster.Coordinator()
	if c == nil {
		return nil, kerr.CoordinatorNotAvailable.Code
	}
	return c, 0
}

// coordinatorFor is coordinatorHere for a client that needs a permission on a consumer group.
func coordinatorFor(r *client.Request, op rights.Operations, group string) (proxy.Coordinator, int16) {
	c, code := coordinatorHere(r)
	if code == 0 {
		code = r.May().Group(r.Context, op, group).Code(kerr.CoordinatorNotAvailable)
	}
	return c, code
}

// groupPermissions returns a lookup of each group's authorization error for op. If code is not 0, every group gets that code, and
// the broker is not asked.
func groupPermissions(r *client.Request, code int16, op rights.Operations, groups []string) func(group string) int16 {
	if code != 0 {
		return func(string) int16 { return code }
	}
	allowed := r.May().Groups(r.Context, op, groups)
	return func(group string) int16 { return allowed.Of(group).Code(kerr.CoordinatorNotAvailable) }
}

// groupOperations returns a lookup of each group's authorized operations, if the client requested them.
func groupOperations(r *client.Request, wanted bool, groups []string) func(group string) int32 {
	if !wanted || len(groups) == 0 {
		return func(string) int32 { return rights.NoOperations }
	}
	return r.May().GroupOperations(r.Context, groups)
}

// sender describes the client as a member of consumer groups.
func sender(r *client.Request) proxy.Sender {
	c := proxy.Sender{Host: "/" + r.Host}
	if r.ClientID != nil {
		c.ID = *r.ClientID
	}
	return c
}

// replyOrRefuse returns the function that responds to a request which waits for other members. If the connection ends
// first, refusal is the response.
func replyOrRefuse(r *client.Request, refusal kmsg.Response) func(kmsg.Response) {
	var waiting atomic.Pointer[client.Request] // the coordinator may keep the function for days, and must not keep the frame
	waiting.Store(r)
	reply := func(resp kmsg.Response) {
		if r := waiting.Swap(nil); r != nil {
			r.Reply(resp)
		}
	}
	stop := context.AfterFunc(r.Context, func() { reply(refusal) })
	return func(resp kmsg.Response) {
		stop()
		reply(resp)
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
