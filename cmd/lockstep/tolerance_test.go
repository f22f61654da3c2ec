package main

import (
	"slices"
	"testing"

	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
)

// The group with the fewest voters to spare decides how many nodes may fail.
func TestToleranceCountsVoters(t *testing.T) {
	for _, tt := range []struct {
		placed, down []int32
		fifth        string // the membership of node 5
		want         string
	}{
		{nil, nil, "", "5/5 nodes, tolerates 2 failures"},
		{[]int32{1, 2, 3}, nil, "", "5/5 nodes, tolerates 1 failure"},
		{[]int32{1, 2, 3}, []int32{3}, "", "4/5 nodes, tolerates 0 failures"},
		{[]int32{1, 2, 3}, []int32{4, 5}, "", "3/5 nodes, tolerates 0 failures"},
		{[]int32{1, 2, 3}, []int32{2, 3}, "", "3/5 nodes, no majority in some Raft groups"},
		{[]int32{1, 2, 3}, []int32{2, 3, 4}, "", "2/5 nodes, no majority: nothing can be written"},
		{nil, nil, "joining", "4/5 nodes, tolerates 1 failure"},
		{[]int32{3, 4, 5}, nil, "joining", "4/5 nodes, tolerates 1 failure"},
	} {
		st := status.Cluster{Groups: []status.Group{{}, {Group: 1, Placed: tt.placed}}}
		for id := int32(1); id <= 5; id++ {
			st.Nodes = append(st.Nodes, status.Node{ID: id, Alive: !slices.Contains(tt.down, id), Broker: status.Broker{State: "up"}})
		}
		st.Nodes[4].Membership, st.Nodes[4].Problem = tt.fifth, tt.fifth
		if got := tolerance(&st); got != tt.want {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}

// The status of an older node has no count of its own.
func TestToleranceOfAnOlderNodeCountsReplicas(t *testing.T) {
	for want, copying := range map[string][]int32{"3/4 nodes, tolerates 1 failure": {3}, "3/4 nodes, tolerates 0 failures": {2, 3}} {
		st := olderStatus(apply.StateCopying, copying...)
		st.Nodes = append(st.Nodes, status.Node{ID: 4, Membership: "awaited"})
		if got := tolerance(&st); got != want {
			t.Errorf("nodes %v copy: %s", copying, got)
		}
	}
}

// olderStatus is what a node without status.Cluster.Safety says while a partition is in that state on some nodes.
func olderStatus(state apply.State, on ...int32) status.Cluster {
	st := status.Cluster{Healthy: true, Groups: []status.Group{{Leader: 1}}}
	for id := int32(1); id <= 3; id++ {
		m := status.Replica{Node: id, Role: "follower"}
		if slices.Contains(on, id) {
			m.Offline = []apply.PartitionStatus{{Topic: "orders", TopicID: 1, State: string(state)}}
		}
		st.Nodes = append(st.Nodes, status.Node{ID: id, Alive: true, Broker: status.Broker{State: "up"}})
		st.Groups[0].Members = append(st.Groups[0].Members, m)
	}
	st.Groups[0].Members[0].Role = "leader"
	return st
}
