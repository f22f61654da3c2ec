package server

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// groupRequests makes a request of each API about one group, and how to read
// the error from its response.
func groupRequests(group string) map[kmsg.Key]struct {
	req  kmsg.Request
	code func(kmsg.Response) int16
} {
	type row = struct {
		req  kmsg.Request
		code func(kmsg.Response) int16
	}
	rows := map[kmsg.Key]row{}

	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Generation = group, -1
	ct := kmsg.NewOffsetCommitRequestTopic()
	ct.Topic = "orders"
	cp := kmsg.NewOffsetCommitRequestTopicPartition()
	cp.Offset, cp.LeaderEpoch = 1, 7
	ct.Partitions = append(ct.Partitions, cp)
	commit.Topics = append(commit.Topics, ct)
	rows[kmsg.OffsetCommit] = row{commit, func(r kmsg.Response) int16 { return r.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode }}

	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group = group
	ft := kmsg.NewOffsetFetchRequestTopic()
	ft.Topic, ft.Partitions = "orders", []int32{0}
	fetch.Topics = append(fetch.Topics, ft)
	fg := kmsg.NewOffsetFetchRequestGroup()
	fg.Group = group
	fgt := kmsg.NewOffsetFetchRequestGroupTopic()
	fgt.Topic, fgt.Partitions = "orders", []int32{0}
	fg.Topics = append(fg.Topics, fgt)
	fetch.Groups = append(fetch.Groups, fg)
	rows[kmsg.OffsetFetch] = row{fetch, func(r kmsg.Response) int16 {
		resp := r.(*kmsg.OffsetFetchResponse)
		switch {
		case resp.Version >= 8:
			return resp.Groups[0].ErrorCode
		case resp.Version < 2 && len(resp.Topics) > 0: // else the broker's own short response
			return resp.Topics[0].Partitions[0].ErrorCode
		}
		return resp.ErrorCode
	}}

	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis, join.ProtocolType = group, 10_000, 10_000, "consumer"
	jp := kmsg.NewJoinGroupRequestProtocol()
	jp.Name = "range"
	join.Protocols = append(join.Protocols, jp)
	rows[kmsg.JoinGroup] = row{join, func(r kmsg.Response) int16 { return r.(*kmsg.JoinGroupResponse).ErrorCode }}

	heartbeat := kmsg.NewPtrHeartbeatRequest()
	heartbeat.Group = group
	rows[kmsg.Heartbeat] = row{heartbeat, func(r kmsg.Response) int16 { return r.(*kmsg.HeartbeatResponse).ErrorCode }}
	leave := kmsg.NewPtrLeaveGroupRequest()
	leave.Group, leave.MemberID = group, "m"
	lm := kmsg.NewLeaveGroupRequestMember()
	lm.MemberID = "m"
	leave.Members = append(leave.Members, lm)
	rows[kmsg.LeaveGroup] = row{leave, func(r kmsg.Response) int16 { return r.(*kmsg.LeaveGroupResponse).ErrorCode }}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group = group
	rows[kmsg.SyncGroup] = row{sync, func(r kmsg.Response) int16 { return r.(*kmsg.SyncGroupResponse).ErrorCode }}
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Groups = []string{group}
	rows[kmsg.DescribeGroups] = row{describe, func(r kmsg.Response) int16 { return r.(*kmsg.DescribeGroupsResponse).Groups[0].ErrorCode }}
	del := kmsg.NewPtrDeleteGroupsRequest()
	del.Groups = []string{group}
	rows[kmsg.DeleteGroups] = row{del, func(r kmsg.Response) int16 { return r.(*kmsg.DeleteGroupsResponse).Groups[0].ErrorCode }}
	offsets := kmsg.NewPtrOffsetDeleteRequest()
	offsets.Group = group
	rows[kmsg.OffsetDelete] = row{offsets, func(r kmsg.Response) int16 { return r.(*kmsg.OffsetDeleteResponse).ErrorCode }}
	return rows
}

// TestGroupsOfOthers: every API in every version returns NOT_COORDINATOR for a consumer group of
// another node, and COORDINATOR_NOT_AVAILABLE for one without a node.
func TestGroupsOfOthers(t *testing.T) {
	f := newFixture(t, nil)
	for _, tc := range []struct {
		coordinator int32
		code        int16
	}{{2, kerr.NotCoordinator.Code}, {-1, kerr.CoordinatorNotAvailable.Code}} {
		f.cluster.update(func(v *proxy.View) { v.Coordinator = tc.coordinator })
		c := f.dial()
		for key, row := range groupRequests("g") {
			api := apiOf(t, key)
			for version := api.Min; version <= api.Max; version++ {
				resp := do[kmsg.Response](c, version, row.req)
				want := tc.code
				if key == kmsg.OffsetFetch { // the one code after which every client looks again
					want = kerr.NotCoordinator.Code
				}
				if got := row.code(resp); got != want {
					t.Errorf("%s v%d, coordinator %v: code %d, want %d", api.Name, version, tc.coordinator, got, want)
				}
			}
		}
	}
}

// A committed leader epoch comes back, unless it would stop the consumer.
func TestCommittedEpochsComeBack(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c := f.dial()
	commit, fetch := groupRequests("g")[kmsg.OffsetCommit].req.(*kmsg.OffsetCommitRequest), groupRequests("g")[kmsg.OffsetFetch].req
	for _, tc := range []struct {
		commitVersion                    int16
		adopted, offset, committed, want int32
	}{
		{8, -1, 0, 0, 0}, {8, -1, 0, 7, -1}, {8, -1, 0, -1, -1}, {6, -1, 0, 0, 0}, {5, -1, 0, 0, -1}, {8, -1, 0, -9, -1},
		{8, 4, 0, 4, 4}, {8, 4, 0, 3, 3}, {8, 4, 0, 5, -1}, {8, -1, 7, 7, 7}, {8, -1, 7, 0, -1},
		{8, -1, 1, 0, 0}, {8, -1, 1, 1, 1},
	} {
		f.cluster.update(func(v *proxy.View) {
			orders := *v.Topics.Named("orders")
			orders.Epochs, orders.EpochOffset = []int32{tc.adopted}, tc.offset
			v.Topics.Put(&orders)
		})
		commit.Topics[0].Partitions[0].LeaderEpoch = tc.committed
		do[*kmsg.OffsetCommitResponse](c, tc.commitVersion, commit)
		for version := int16(5); version <= 9; version++ {
			var p kmsg.OffsetFetchResponseTopicPartition
			if resp := do[*kmsg.OffsetFetchResponse](c, version, fetch); version >= 8 {
				p = kmsg.OffsetFetchResponseTopicPartition(resp.Groups[0].Topics[0].Partitions[0])
			} else {
				p = resp.Topics[0].Partitions[0]
			}
			if p.Offset != 1 || p.LeaderEpoch != tc.want {
				t.Errorf("%+v, OffsetFetch %d: %+v", tc, version, p)
			}
		}
	}
}

// TestFindCoordinator in every version, for consumer groups and for other types.
func TestFindCoordinator(t *testing.T) { simulate(t, findCoordinator) }

func findCoordinator(t *testing.T, on network) {
	f := newFixtureOn(t, on, nil)
	f.cluster.update(func(v *proxy.View) {
		v.Nodes[1] = proxy.Node{ID: 2, Alive: true, Listeners: map[string]proxy.Endpoint{testListener: {Host: "two.example", Port: 9093}}}
		v.Coordinator = 2
	})
	c := f.dial()
	find := func(version int16, kind int8, key string) kmsg.FindCoordinatorResponseCoordinator {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKey, req.CoordinatorType, req.CoordinatorKeys = key, kind, []string{key}
		resp := do[*kmsg.FindCoordinatorResponse](c, version, req)
		if version >= 4 {
			return resp.Coordinators[0]
		}
		return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: resp.NodeID, Host: resp.Host, Port: resp.Port, ErrorCode: resp.ErrorCode, ErrorMessage: resp.ErrorMessage}
	}
	for version := int16(0); version <= 6; version++ {
		if got := find(version, 0, "g"); got.ErrorCode != 0 || got.NodeID != 2 || got.Host != "two.example" || got.Port != 9093 || got.Key != "g" {
			t.Errorf("v%d: %+v", version, got)
		}
		if version == 0 {
			continue
		}
		if got := find(version, 1, "tx"); got.ErrorCode != 0 || got.NodeID != 2 {
			t.Errorf("v%d transactional: %+v", version, got)
		}
		if got := find(version, 9, "x"); got.ErrorCode != kerr.InvalidRequest.Code {
			t.Errorf("v%d unknown type: %+v", version, got)
		}
	}
	for _, coordinator := range []int32{-1, 3} { // none, dead
		f.cluster.update(func(v *proxy.View) { v.Coordinator = coordinator })
		if got := find(4, 0, "g"); got.ErrorCode != kerr.CoordinatorNotAvailable.Code || got.NodeID != -1 {
			t.Errorf("coordinator %v: %+v", coordinator, got)
		}
	}
	f.cluster.update(func(v *proxy.View) { v.Coordinator = 2 })
	f.cluster.behave(func() { f.cluster.peers.gone = 2 })
	if got := find(4, 0, "g"); got.ErrorCode != kerr.CoordinatorNotAvailable.Code {
		t.Errorf("a coordinator whose process has just ended: %+v", got)
	}
}

func apiOf(t *testing.T, key kmsg.Key) (api apiRow) {
	t.Helper()
	i := slices.IndexFunc(servedRows(), func(a apiRow) bool { return a.Key == int16(key) })
	if i < 0 {
		t.Fatalf("%s is not served", kmsg.NameForKey(int16(key)))
	}
	return servedRows()[i]
}
