package main

import (
	"slices"
	"testing"

	"lockstep/internal/cluster/status"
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
			st.Nodes = append(st.Nodes, status.Node{ID: id, Alive: !slices.Contains(tt.down, id)})
		}
		st.Nodes[4].Membership, st.Nodes[4].Problem = tt.fifth, tt.fifth
		if got := tolerance(&st); got != tt.want {
			t.Errorf("%+v: %s", tt, got)
		}
	}
	st := sampleStatus()
	st.Nodes = append(st.Nodes, status.Node{ID: 4, Membership: "awaited"})
	if got := tolerance(&st); got != "3/4 nodes, tolerates 1 failure" {
		t.Errorf("with an awaited node: %s", got)
	}
}
