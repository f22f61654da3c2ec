package server

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// heardAt is when the fake cluster heard of its nodes.
var heardAt = time.UnixMilli(1_700_000_000_000)

// Quorum has node 2 silent and node 3 behind; without a controller no leader.
func (c *fakeCluster) Quorum() proxy.Quorum {
	q := proxy.Quorum{Leader: c.View().Controller, Term: 7, Commit: 41}
	q.Voters = []proxy.QuorumMember{{Node: 1, Commit: 41, LastAnnouncement: heardAt, CaughtUp: true}, {Node: 2}}
	q.Observers = []proxy.QuorumMember{{Node: 3, Commit: 40, LastAnnouncement: heardAt}}
	return q
}

// placed gives topic a partition for each leader, on nodes 1 and 2.
func (f *fixture) placed(topic string, leaders ...int32) {
	f.createTopic(topic, int32(len(leaders)), nil)
	f.cluster.update(func(v *proxy.View) {
		t := *v.Topics.Named(topic)
		t.Partitions = nil
		for _, leader := range leaders {
			t.Partitions = append(t.Partitions, proxy.Partition{Leader: leader, Replicas: []int32{1, 2}, ISR: []int32{1}})
		}
		v.Topics.Put(&t)
	})
}

func TestElectLeaders(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.placed("orders", 1, -1)
	c := f.dial()
	for version := int16(0); version <= 2; version++ {
		for kind, missing := range map[int8]*kerr.Error{0: kerr.PreferredLeaderNotAvailable, 1: kerr.EligibleLeadersNotAvailable} {
			if version == 0 && kind == 1 {
				continue // has no type
			}
			req := kmsg.NewPtrElectLeadersRequest()
			req.ElectionType = kind
			for _, name := range []string{"orders", "nowhere"} {
				rt := kmsg.NewElectLeadersRequestTopic()
				rt.Topic, rt.Partitions = name, []int32{0, 1, 2}
				req.Topics = append(req.Topics, rt)
			}
			got := electionCodes(do[*kmsg.ElectLeadersResponse](c, version, req))
			unknown := kerr.UnknownTopicOrPartition.Code
			want := fmt.Sprint(map[string][]int16{"orders": {kerr.ElectionNotNeeded.Code, missing.Code, unknown}, "nowhere": {unknown, unknown, unknown}})
			if got != want {
				t.Errorf("v%d type %d: %s, want %s", version, kind, got, want)
			}
			req.Topics = nil // all of them: only what needs an election
			if got, want := electionCodes(do[*kmsg.ElectLeadersResponse](c, version, req)), fmt.Sprint(map[string][]int16{"orders": {missing.Code}}); got != want {
				t.Errorf("v%d type %d of all: %s, want %s", version, kind, got, want)
			}
		}
	}
	req := kmsg.NewPtrElectLeadersRequest()
	req.ElectionType = 9
	if code := do[*kmsg.ElectLeadersResponse](c, 2, req).ErrorCode; code != kerr.InvalidRequest.Code {
		t.Errorf("type 9: code %d", code)
	}
}

func electionCodes(resp *kmsg.ElectLeadersResponse) string {
	codes := map[string][]int16{}
	for _, rt := range resp.Topics {
		for _, p := range rt.Partitions {
			codes[rt.Topic] = append(codes[rt.Topic], p.ErrorCode)
		}
	}
	return fmt.Sprint(codes)
}

func TestReassignments(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.placed("orders", 1)
	c := f.dial()
	for _, tc := range []struct {
		topic     string
		partition int32
		replicas  []int32
		anyNumber bool
		want      int16
	}{
		{"orders", 0, []int32{1, 2}, true, 0},
		{"orders", 0, []int32{2, 1}, true, 0},
		{"orders", 0, []int32{1, 3}, false, kerr.InvalidReplicaAssignment.Code},
		{"orders", 0, []int32{1, 2, 3}, true, kerr.InvalidReplicationFactor.Code}, // more than hold it
		{"orders", 0, []int32{1}, false, kerr.InvalidReplicationFactor.Code},
		{"orders", 0, []int32{1, 2, 3}, false, kerr.InvalidReplicationFactor.Code},
		{"orders", 0, []int32{}, true, kerr.InvalidReplicaAssignment.Code},
		{"orders", 0, []int32{1, 9}, true, kerr.InvalidReplicaAssignment.Code},
		{"orders", 0, nil, true, kerr.NoReassignmentInProgress.Code},
		{"orders", 1, nil, true, kerr.UnknownTopicOrPartition.Code},
		{"nowhere", 0, []int32{1}, true, kerr.UnknownTopicOrPartition.Code},
	} {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.AllowReplicationFactorChange = tc.anyNumber
		rt, rp := kmsg.NewAlterPartitionAssignmentsRequestTopic(), kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
		rp.Partition, rp.Replicas = tc.partition, tc.replicas
		rt.Topic, rt.Partitions = tc.topic, append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
		resp := do[*kmsg.AlterPartitionAssignmentsResponse](c, 1, req)
		if got := resp.Topics[0].Partitions[0]; resp.ErrorCode != 0 || got.ErrorCode != tc.want || (got.ErrorMessage == nil) != (tc.want == 0) {
			t.Errorf("%s/%d to %v: %+v, want code %d", tc.topic, tc.partition, tc.replicas, resp, tc.want)
		}
	}
	if resp := do[*kmsg.ListPartitionReassignmentsResponse](c, 0, kmsg.NewPtrListPartitionReassignmentsRequest()); resp.ErrorCode != 0 || len(resp.Topics) != 0 {
		t.Errorf("under way: %+v", resp)
	}
}

func TestDescribeQuorum(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	c := f.dial()
	ask := func(version int16, topic string) *kmsg.DescribeQuorumResponse {
		req := kmsg.NewPtrDescribeQuorumRequest()
		rt := kmsg.NewDescribeQuorumRequestTopic()
		rt.Topic, rt.Partitions = topic, append(rt.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
		req.Topics = append(req.Topics, rt)
		return do[*kmsg.DescribeQuorumResponse](c, version, req)
	}
	for version := int16(0); version <= 2; version++ {
		p := ask(version, "__cluster_metadata").Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.LeaderID != 1 || p.LeaderEpoch != 7 || p.HighWatermark != 42 || len(p.CurrentVoters) != 2 || len(p.Observers) != 1 {
			t.Fatalf("v%d: %+v", version, p)
		}
		if ends := []int64{p.CurrentVoters[0].LogEndOffset, p.CurrentVoters[1].LogEndOffset, p.Observers[0].LogEndOffset}; !slices.Equal(ends, []int64{42, -1, 41}) {
			t.Errorf("v%d: log ends %v", version, ends)
		}
		if at := heardAt.UnixMilli(); version > 0 && (p.CurrentVoters[0].LastCaughtUpTimestamp != at || p.CurrentVoters[1].LastFetchTimestamp != -1 ||
			p.Observers[0].LastFetchTimestamp != at || p.Observers[0].LastCaughtUpTimestamp != -1) {
			t.Errorf("v%d: %+v", version, p)
		}
	}
	if code := ask(2, "orders").Topics[0].Partitions[0].ErrorCode; code != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("of another topic: code %d", code)
	}
	f.cluster.update(func(v *proxy.View) { v.Controller = -1 })
	if code := ask(2, "__cluster_metadata").Topics[0].Partitions[0].ErrorCode; code != kerr.NotLeaderForPartition.Code {
		t.Errorf("without a leader: code %d", code)
	}
}

func TestListConfigResources(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 1, nil)
	c := f.dial()
	for _, tc := range []struct {
		version int16
		kinds   []int8
		want    []string
		code    int16
	}{
		{0, nil, nil, 0},
		{1, nil, []string{"2 orders", "8 1", "4 1"}, 0},
		{1, []int8{2}, []string{"2 orders"}, 0},
		{1, []int8{16, 32}, nil, 0},
		{1, []int8{2, 77}, nil, kerr.UnsupportedVersion.Code},
	} {
		req := kmsg.NewPtrListConfigResourcesRequest()
		req.ResourceTypes = tc.kinds
		resp := do[*kmsg.ListConfigResourcesResponse](c, tc.version, req)
		var got []string
		for _, res := range resp.ConfigResources {
			got = append(got, fmt.Sprint(res.Type, " ", res.Name))
		}
		if !slices.Equal(got, tc.want) || resp.ErrorCode != tc.code {
			t.Errorf("v%d %v: %v, code %d", tc.version, tc.kinds, got, resp.ErrorCode)
		}
	}
}

// TestClusterRights: a client that may not describe or alter the cluster is told so, as the broker
// says.
func TestClusterRights(t *testing.T) {
	f := newFixture(t, nil)
	f.placed("seen", 1)
	f.broker.ControlKey(int16(kmsg.DeleteACLs), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		f.broker.KeepControl()
		resp := kreq.ResponseKind().(*kmsg.DeleteACLsResponse)
		res := kmsg.NewDeleteACLsResponseResult()
		res.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		resp.Results = append(resp.Results, res)
		return resp, nil, true
	})
	c := f.dial()
	denied := kerr.ClusterAuthorizationFailed.Code
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: "seen", Partitions: []int32{0}}}
	if resp := do[*kmsg.ElectLeadersResponse](c, 2, elect); resp.ErrorCode != denied || electionCodes(resp) != fmt.Sprint(map[string][]int16{"seen": {denied}}) {
		t.Errorf("an election: %+v", resp)
	}
	elect.Topics = nil
	if resp := do[*kmsg.ElectLeadersResponse](c, 2, elect); resp.ErrorCode != denied || len(resp.Topics) != 0 {
		t.Errorf("an election of all: %+v", resp)
	}
	if resp := do[*kmsg.AlterPartitionAssignmentsResponse](c, 1, kmsg.NewPtrAlterPartitionAssignmentsRequest()); resp.ErrorCode != denied {
		t.Errorf("a reassignment: %+v", resp)
	}
}
