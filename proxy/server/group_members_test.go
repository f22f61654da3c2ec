package server

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// silentBroker makes sure that the broker is not asked to coordinate anything.
func (f *fixture) silentBroker() {
	for _, key := range []kmsg.Key{kmsg.JoinGroup, kmsg.SyncGroup, kmsg.LeaveGroup, kmsg.OffsetCommit, kmsg.OffsetFetch, kmsg.DeleteGroups, kmsg.ListGroups} {
		f.answer(key, func(req kmsg.Request) kmsg.Response {
			f.t.Errorf("the broker was sent %s", kmsg.NameForKey(req.Key()))
			return nil
		})
	}
}

func (f *fixture) client(opts ...kgo.Opt) *kgo.Client {
	f.t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(f.addr))...)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(cl.Close)
	return cl
}

// TestMembersAtTheCatalogsLeader: members of a consumer group share its topic, and the next ones
// go on where they stopped. Administrators see the consumer group and can delete it.
func TestMembersAtTheCatalogsLeader(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	f.silentBroker()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	producer := f.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic("orders"))
	send := func(value string) {
		for p := range int32(2) {
			if err := producer.ProduceSync(ctx, &kgo.Record{Partition: p, Value: []byte(value)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	read := func(cl *kgo.Client, n int) (got []string) {
		for len(got) < n {
			fetches := cl.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				t.Fatal(err)
			}
			fetches.EachRecord(func(r *kgo.Record) { got = append(got, fmt.Sprintf("%d:%s", r.Partition, r.Value)) })
		}
		slices.Sort(got)
		return got
	}
	member := func() *kgo.Client {
		return f.client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	}
	send("a")
	first := member()
	if got := fmt.Sprint(read(first, 2)); got != "[0:a 1:a]" {
		t.Fatalf("the first member reads %s", got)
	}
	if err := first.CommitUncommittedOffsets(ctx); err != nil {
		t.Fatal(err)
	}
	c := f.dial()
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Groups = []string{"billing", "nobody"}
	for version := int16(0); version <= 6; version++ {
		got := do[*kmsg.DescribeGroupsResponse](c, version, describe).Groups
		if g := got[0]; g.State != "Stable" || len(g.Members) != 1 || g.Members[0].ClientHost != "/127.0.0.1" {
			t.Errorf("v%d: %+v", version, g)
		}
		if g := got[1]; g.State != "Dead" || (g.ErrorCode == kerr.GroupIDNotFound.Code) != (version >= 6) {
			t.Errorf("v%d, of no group: %+v", version, g)
		}
	}
	first.Close()
	send("b")
	second := member()
	if got := fmt.Sprint(read(second, 2)); got != "[0:b 1:b]" {
		t.Fatalf("the second member reads %s", got)
	}
	list := do[*kmsg.ListGroupsResponse](c, 5, kmsg.NewPtrListGroupsRequest())
	if len(list.Groups) != 1 || list.Groups[0].Group != "billing" || list.Groups[0].ProtocolType != "consumer" || list.Groups[0].GroupState != "Stable" {
		t.Errorf("listed: %+v", list)
	}
	del := kmsg.NewPtrDeleteGroupsRequest()
	del.Groups = []string{"billing"}
	if code := do[*kmsg.DeleteGroupsResponse](c, 2, del).Groups[0].ErrorCode; code != kerr.NonEmptyGroup.Code {
		t.Errorf("a group with members is deleted: code %d", code)
	}
	second.Close()
	if code := do[*kmsg.DeleteGroupsResponse](c, 2, del).Groups[0].ErrorCode; code != 0 {
		t.Errorf("an empty group is not deleted: code %d", code)
	}
	if list := do[*kmsg.ListGroupsResponse](c, 5, kmsg.NewPtrListGroupsRequest()); len(list.Groups) != 0 {
		t.Errorf("listed after the deletion: %+v", list)
	}
}

// TestOffsetsAtTheCatalogsLeader: offsets are committed, shown and deleted in every version,
// without a member.
func TestOffsetsAtTheCatalogsLeader(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.silentBroker()
	c := f.dial()
	rows := groupRequests("g")
	commit, fetch := rows[kmsg.OffsetCommit].req.(*kmsg.OffsetCommitRequest), rows[kmsg.OffsetFetch].req.(*kmsg.OffsetFetchRequest)
	unknown := kmsg.NewOffsetCommitRequestTopic()
	unknown.Topic, unknown.Partitions = "unknown", []kmsg.OffsetCommitRequestTopicPartition{kmsg.NewOffsetCommitRequestTopicPartition()}
	commit.Topics = append(commit.Topics, unknown)
	for version := int16(2); version <= 9; version++ {
		commit.Topics[0].Partitions[0].Offset = int64(version)
		got := do[*kmsg.OffsetCommitResponse](c, version, commit).Topics
		if a, b := got[0].Partitions[0].ErrorCode, got[1].Partitions[0].ErrorCode; a != 0 || b != kerr.UnknownTopicOrPartition.Code {
			t.Errorf("commit v%d: codes %d and %d", version, a, b)
		}
	}
	offset := func(version int16, req *kmsg.OffsetFetchRequest) int64 {
		resp := do[*kmsg.OffsetFetchResponse](c, version, req)
		if version >= 8 {
			resp.Topics = plainTopics(resp.Groups[0].Topics)
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			t.Fatalf("fetch v%d: %+v", version, resp)
		}
		return resp.Topics[0].Partitions[0].Offset
	}
	for version := int16(1); version <= 9; version++ {
		if got := offset(version, fetch); got != 9 {
			t.Errorf("fetch v%d: offset %d", version, got)
		}
		if version >= 2 {
			all := *fetch
			all.Topics, all.Groups = nil, []kmsg.OffsetFetchRequestGroup{{Group: "g"}}
			if got := offset(version, &all); got != 9 {
				t.Errorf("fetch of all v%d: offset %d", version, got)
			}
		}
	}
	del := rows[kmsg.OffsetDelete].req.(*kmsg.OffsetDeleteRequest)
	del.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}, {Partition: 7}}}}
	got := do[*kmsg.OffsetDeleteResponse](c, 0, del)
	if got.ErrorCode != 0 || got.Topics[0].Partitions[0].ErrorCode != 0 || got.Topics[0].Partitions[1].ErrorCode != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("delete: %+v", got)
	}
	if got := offset(9, fetch); got != -1 {
		t.Errorf("after the deletion: offset %d", got)
	}
}

// TestRightsOnGroupsAtTheCatalogsLeader: a client that may not read, describe or delete a consumer
// group gets that error from every API.
func TestRightsOnGroupsAtTheCatalogsLeader(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	denied := kerr.GroupAuthorizationFailed.Code
	f.answer(kmsg.Heartbeat, func(req kmsg.Request) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.HeartbeatResponse)
		resp.ErrorCode = denied
		return resp
	})
	f.answer(kmsg.DescribeGroups, func(req kmsg.Request) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
		resp.Groups = []kmsg.DescribeGroupsResponseGroup{{Group: "g", ErrorCode: denied}}
		return resp
	})
	f.answer(kmsg.OffsetDelete, func(req kmsg.Request) kmsg.Response { return client.CodeResponse(req, denied) })
	for key, row := range groupRequests("g") {
		api := apiOf(t, key)
		for version := api.Min; version <= api.Max; version++ {
			if code := row.code(do[kmsg.Response](f.dial(), version, row.req)); code != denied {
				t.Errorf("%s v%d: code %d, want %d", api.Name, version, code, denied)
			}
		}
	}
}

// TestConsumerProtocol: members of the consumer protocol share a topic that they name by a
// pattern, and are described. A client without the permission to the consumer group or its topics is
// refused.
func TestConsumerProtocol(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	f.silentBroker()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	assigned := make(chan []int32, 10)
	member := func() *kgo.Client {
		return f.client(kgo.ConsumerGroup("billing"), kgo.ConsumeRegex(), kgo.ConsumeTopics("ord.*"), kgo.ServerSideBalancer(),
			kgo.Balancers(kgo.RangeBalancer()), kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, m map[string][]int32) { assigned <- m["orders"] }))
	}
	first, second := member(), member()
	go first.PollFetches(ctx)
	go second.PollFetches(ctx)
	describe := kmsg.NewPtrConsumerGroupDescribeRequest()
	describe.Groups = []string{"billing", "nobody"}
	c := f.dial()
	eventually(t, "each member to have a partition", func() bool {
		g := do[*kmsg.ConsumerGroupDescribeResponse](c, 1, describe).Groups
		if g[1].ErrorCode != kerr.GroupIDNotFound.Code {
			t.Errorf("no group: %+v", g[1])
		}
		for _, m := range g[0].Members {
			if len(m.Assignment.TopicPartitions) != 1 || len(m.Assignment.TopicPartitions[0].Partitions) != 1 {
				return false
			}
		}
		return g[0].State == "Stable" && g[0].AssignorName == "range" && len(g[0].Members) == 2
	})
	if len(assigned) == 0 {
		t.Error("no client was told")
	}
	denied := kerr.GroupAuthorizationFailed.Code
	f.answer(kmsg.Heartbeat, func(req kmsg.Request) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.HeartbeatResponse)
		resp.ErrorCode = denied
		return resp
	})
	join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	join.Group, join.MemberID = "billing", "m"
	if code := do[*kmsg.ConsumerGroupHeartbeatResponse](f.dial(), 1, join).ErrorCode; code != denied {
		t.Errorf("a stranger joins: code %d", code)
	}
}

// TestNotTheCatalogsLeader: a node that does not lead the catalog sends members to the leader. A
// leader that does not coordinate yet asks them to retry.
func TestNotTheCatalogsLeader(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	check := func(want int16) {
		t.Helper()
		for key, row := range groupRequests("g") {
			want := want
			if key == kmsg.OffsetFetch {
				want = kerr.NotCoordinator.Code
			}
			api := apiOf(t, key)
			if code := row.code(do[kmsg.Response](f.dial(), api.Max, row.req)); code != want {
				t.Errorf("%s: code %d, want %d", api.Name, code, want)
			}
		}
	}
	f.cluster.behave(func() { f.cluster.catalog = nil })
	check(kerr.CoordinatorNotAvailable.Code)
	f.cluster.update(func(v *proxy.View) { v.Coordinator = 2 })
	check(kerr.NotCoordinator.Code)
}

// TestWaitingMemberDoesNotHoldUpTheEnd: a member that waits for others does not delay the end of
// its connection.
func TestWaitingMemberDoesNotHoldUpTheEnd(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	catalog := f.cluster.coordinated()
	member := groupRequests("g")[kmsg.JoinGroup].req.(*kmsg.JoinGroupRequest)
	c := f.dial()
	joined := do[*kmsg.JoinGroupResponse](c, 3, member) // it assigns, and never does
	if joined.ErrorCode != 0 {
		t.Fatalf("join: code %d", joined.ErrorCode)
	}
	other := f.dial()
	corr := other.send(member)
	eventually(t, "the second member to join", func() bool {
		g, _ := catalog.Describe("g")
		return len(g.Members) == 2
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- f.srv.Shutdown(ctx) }()
	if code := receive[*kmsg.JoinGroupResponse](other, corr, member).ErrorCode; code != kerr.NotCoordinator.Code {
		t.Errorf("code %d", code)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
