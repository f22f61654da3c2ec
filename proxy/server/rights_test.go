package server

import (
	"sync/atomic"
	"testing"

	"lockstep/proxy/client"
	"lockstep/proxy/rights"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// answer makes the fixture's broker serve an API; fn returns nil for what the
// broker shall serve by itself.
func (f *fixture) answer(key kmsg.Key, fn func(kmsg.Request) kmsg.Response) {
	f.broker.ControlKey(int16(key), func(req kmsg.Request) (kmsg.Response, error, bool) {
		f.broker.KeepControl()
		resp := fn(req)
		return resp, nil, resp != nil
	})
}

// ofCluster makes the broker give the client these permissions on the cluster.
func (f *fixture) ofCluster(ops int32) {
	f.answer(kmsg.Metadata, func(req kmsg.Request) kmsg.Response {
		if !req.(*kmsg.MetadataRequest).IncludeClusterAuthorizedOperations {
			return nil
		}
		resp := req.ResponseKind().(*kmsg.MetadataResponse)
		resp.AuthorizedOperations = ops
		return resp
	})
}

// TestFindCoordinatorNeedsDescribe: a client that may not describe a consumer group does not learn
// its coordinator, in any version.
func TestFindCoordinatorNeedsDescribe(t *testing.T) {
	f := newFixture(t, nil)
	f.answer(kmsg.DescribeGroups, func(req kmsg.Request) kmsg.Response {
		resp := client.CodeResponse(req, kerr.CoordinatorNotAvailable.Code).(*kmsg.DescribeGroupsResponse) // the broker's own is of no account
		for i := range resp.Groups {
			if resp.Groups[i].Group == "hidden" {
				resp.Groups[i].ErrorCode = kerr.GroupAuthorizationFailed.Code
			}
		}
		return resp
	})
	c := f.dial()
	find := func(c *rawClient, version int16, keys ...string) []kmsg.FindCoordinatorResponseCoordinator {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKey, req.CoordinatorKeys = keys[0], keys
		resp := do[*kmsg.FindCoordinatorResponse](c, version, req)
		if version < 4 {
			return []kmsg.FindCoordinatorResponseCoordinator{{NodeID: resp.NodeID, Host: resp.Host, ErrorCode: resp.ErrorCode, ErrorMessage: resp.ErrorMessage}}
		}
		return resp.Coordinators
	}
	for version := int16(0); version <= 5; version++ {
		if got := find(c, version, "hidden")[0]; got.ErrorCode != kerr.GroupAuthorizationFailed.Code || got.NodeID != -1 || got.Host != "" ||
			version > 0 && got.ErrorMessage == nil {
			t.Errorf("v%d: %+v", version, got)
		}
		if got := find(c, version, "seen")[0]; got.ErrorCode != 0 || got.NodeID != 1 {
			t.Errorf("v%d: %+v", version, got)
		}
	}
	if got := find(c, 5, "seen", "hidden"); got[0].ErrorCode != 0 || got[1].ErrorCode != kerr.GroupAuthorizationFailed.Code {
		t.Errorf("two groups: %+v", got)
	}
	f.broker.Close()
	for _, version := range []int16{3, 5} {
		c := f.dial()
		if got := find(c, version, "seen")[0]; got.ErrorCode != kerr.CoordinatorNotAvailable.Code || got.NodeID != -1 {
			t.Errorf("v%d, with the broker down: %+v", version, got)
		}
		c.closed() // the client asks another node
	}
}

// TestInitProducerIDNeedsARight: a client that may not write gets no producer id.
func TestInitProducerIDNeedsARight(t *testing.T) {
	f := newFixture(t, nil)
	says := new(atomic.Int32)
	says.Store(int32(kerr.ClusterAuthorizationFailed.Code))
	f.answer(kmsg.InitProducerID, func(req kmsg.Request) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
		resp.ErrorCode, resp.ProducerID = int16(says.Load()), 7
		return resp
	})
	ask := func(c *rawClient, version int16, change func(*kmsg.InitProducerIDRequest)) *kmsg.InitProducerIDResponse {
		req := kmsg.NewPtrInitProducerIDRequest()
		if change != nil {
			change(req)
		}
		return do[*kmsg.InitProducerIDResponse](c, version, req)
	}
	half := func(q *kmsg.InitProducerIDRequest) { q.ProducerID = 5 }
	before := f.cluster.last.producer
	c := f.dial()
	for version := int16(0); version <= 4; version++ {
		if got := ask(c, version, nil); got.ErrorCode != kerr.ClusterAuthorizationFailed.Code || got.ProducerID != -1 {
			t.Errorf("v%d: %+v", version, got)
		}
	}
	if got := ask(c, 4, half); got.ErrorCode != kerr.ClusterAuthorizationFailed.Code {
		t.Errorf("half an identity: %+v", got)
	}
	if f.cluster.last.producer != before {
		t.Error("an id was taken from the catalog for a client that may not have one")
	}
	for _, fine := range []int16{0, kerr.CoordinatorLoadInProgress.Code} {
		says.Store(int32(fine))
		if got := ask(c, 4, nil); got.ErrorCode != 0 || got.ProducerID <= 1<<40 {
			t.Errorf("the broker says %d: %+v", fine, got)
		}
	}
	if got := ask(c, 4, half); got.ErrorCode != kerr.InvalidRequest.Code {
		t.Errorf("half an identity of who may: %+v", got)
	}
	nameless := func(q *kmsg.InitProducerIDRequest) { q.TransactionalID = new("") }
	f.answer(kmsg.EndTxn, func(req kmsg.Request) kmsg.Response {
		return client.CodeResponse(req, kerr.TransactionalIDAuthorizationFailed.Code)
	})
	if got := ask(c, 4, nameless); got.ErrorCode != kerr.TransactionalIDAuthorizationFailed.Code {
		t.Errorf("an empty name of who may not: %+v", got)
	}
	says.Store(int32(kerr.UnknownServerError.Code)) // its authorizer failed
	if got := ask(c, 4, nil); got.ErrorCode != kerr.CoordinatorLoadInProgress.Code || got.ProducerID != -1 {
		t.Errorf("the broker does not know: %+v", got)
	}
	c.closed()
	f.broker.Close()
	c = f.dial()
	if got := ask(c, 4, nil); got.ErrorCode != kerr.CoordinatorLoadInProgress.Code || got.ProducerID != -1 {
		t.Errorf("with the broker down: %+v", got)
	}
	c.closed()
}

// TestEpochsNeedDescribe: a client that may not describe a topic does not learn its log end
// offset.
func TestEpochsNeedDescribe(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("seen", 1, nil)
	f.createTopic("hidden", 1, nil)
	f.answer(kmsg.OffsetForLeaderEpoch, func(kreq kmsg.Request) kmsg.Response {
		req := kreq.(*kmsg.OffsetForLeaderEpochRequest)
		resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
		for _, t := range req.Topics {
			rt := kmsg.NewOffsetForLeaderEpochResponseTopic()
			rt.Topic = t.Topic
			p := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			if t.Topic != "seen" {
				p.ErrorCode = kerr.TopicAuthorizationFailed.Code
			}
			rt.Partitions = append(rt.Partitions, p)
			resp.Topics = append(resp.Topics, rt)
		}
		return resp
	})
	ask := func(c *rawClient, version int16, replica int32) map[string]kmsg.OffsetForLeaderEpochResponseTopicPartition {
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.ReplicaID = replica
		for _, name := range []string{"seen", "hidden", "ghost"} {
			rt := kmsg.NewOffsetForLeaderEpochRequestTopic()
			rt.Topic, rt.Partitions = name, append(rt.Partitions, kmsg.NewOffsetForLeaderEpochRequestTopicPartition())
			req.Topics = append(req.Topics, rt)
		}
		out := map[string]kmsg.OffsetForLeaderEpochResponseTopicPartition{}
		for _, t := range do[*kmsg.OffsetForLeaderEpochResponse](c, version, req).Topics {
			out[t.Topic] = t.Partitions[0]
		}
		return out
	}
	c := f.dial()
	denied := kerr.TopicAuthorizationFailed.Code
	for version := int16(2); version <= 4; version++ {
		got := ask(c, version, -1)
		if got["seen"].ErrorCode != 0 || got["seen"].EndOffset != 0 {
			t.Errorf("v%d, seen: %+v", version, got["seen"])
		}
		if got["hidden"].ErrorCode != denied || got["hidden"].EndOffset != -1 || got["ghost"].ErrorCode != denied {
			t.Errorf("v%d, hidden: %+v, ghost: %+v", version, got["hidden"], got["ghost"])
		}
	}
	if got := ask(c, 4, 5); got["hidden"].ErrorCode != denied || got["seen"].ErrorCode != kerr.InvalidRequest.Code {
		t.Errorf("as a replica: %+v", got)
	}
	f.broker.Close()
	if got := ask(c, 4, -1)["seen"]; got.ErrorCode != kerr.NotLeaderForPartition.Code || got.EndOffset != -1 {
		t.Errorf("with the broker down: %+v", got)
	}
}

// TestRightsOnTheCluster are shown as the broker has them.
func TestRightsOnTheCluster(t *testing.T) {
	for _, ops := range []int32{0, rights.Describe | 1<<12} {
		f := newFixture(t, nil)
		f.ofCluster(ops)
		c := f.dial()
		describe := kmsg.NewPtrDescribeClusterRequest()
		describe.IncludeClusterAuthorizedOperations = true
		if got := do[*kmsg.DescribeClusterResponse](c, 1, describe); got.ClusterAuthorizedOperations != ops || len(got.Brokers) != 1 {
			t.Errorf("DescribeCluster: %+v, want %d", got, ops)
		}
		md := metadataOf(false)
		md.IncludeClusterAuthorizedOperations = true
		if got := do[*kmsg.MetadataResponse](c, 9, md).AuthorizedOperations; got != ops {
			t.Errorf("Metadata: %d, want %d", got, ops)
		}
		f.broker.Close()
		other := f.dial()
		other.send(describe)
		other.closed()
	}
}

// TestMetadataWhileTheBrokerIsSilent shows no topic that the client may not see, and sends the
// client to the other nodes.
func TestMetadataWhileTheBrokerIsSilent(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.judge(map[string]int32{"orders": rights.Describe})
	known := f.dial()
	if got := do[*kmsg.MetadataResponse](known, 9, metadataOf(false, "orders")).Topics[0]; got.ErrorCode != 0 {
		t.Fatalf("with the broker: %+v", got)
	}
	f.broker.Close()
	if got := do[*kmsg.MetadataResponse](known, 9, metadataOf(false, "orders")).Topics[0]; got.ErrorCode != 0 || len(got.Partitions) != 1 {
		t.Errorf("asked just before: %+v", got)
	}
	for _, version := range []int16{1, 9} {
		c := f.dial()
		got := do[*kmsg.MetadataResponse](c, version, metadataOf(true, "orders", "ghost"))
		if len(got.Brokers) != 1 {
			t.Errorf("v%d: %d nodes are named", version, len(got.Brokers))
		}
		for _, topic := range got.Topics {
			if topic.ErrorCode != kerr.LeaderNotAvailable.Code || len(topic.Partitions) != 0 {
				t.Errorf("v%d: %+v", version, topic)
			}
		}
		c.closed() // many clients would ask this node again
	}
	c := f.dial()
	all := kmsg.NewPtrMetadataRequest()
	all.SetVersion(9)
	c.send(all)
	c.closed()
	if f.cluster.View().Topics.Named("ghost") != nil {
		t.Error("a topic was created without asking")
	}
}

// TestAutoCreateNeedsDescribe: to create a topic by Metadata needs DESCRIBE, too.
func TestAutoCreateNeedsDescribe(t *testing.T) {
	f := newFixture(t, nil)
	f.judge(map[string]int32{"blind": 1 << 5, "sighted": 1<<5 | rights.Describe})
	got := do[*kmsg.MetadataResponse](f.dial(), 9, metadataOf(true, "blind", "sighted")).Topics
	if got[0].ErrorCode != kerr.TopicAuthorizationFailed.Code || f.cluster.View().Topics.Named("blind") != nil {
		t.Errorf("without DESCRIBE: %+v", got[0])
	}
	if got[1].ErrorCode != 0 || f.cluster.View().Topics.Named("sighted") == nil {
		t.Errorf("with it: %+v", got[1])
	}
}
