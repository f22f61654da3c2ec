package main

import (
	"testing"

	"lockstep/internal/ops/verify"
)

func TestVerifyTellsUncheckedFromDifferent(t *testing.T) {
	same := []*verify.Partition{{Result: verify.Identical}}
	different := []*verify.Partition{{Result: verify.Identical}, {Result: verify.Differs}}

	for want, report := range map[string]verify.Report{
		"identical":     {Identical: true, Passed: true, Nodes: []int32{1, 3}, Unchecked: []int32{2}, Partitions: same},
		"NOT identical": {Nodes: []int32{1, 3}, Unchecked: []int32{2}, Partitions: different},

		"nodes 1 and 3 are identical; node 2 was not checked":          {Nodes: []int32{1, 3}, Unchecked: []int32{2}, Partitions: same},
		"no two brokers were compared; nodes 2 and 3 were not checked": {Nodes: []int32{1}, Unchecked: []int32{2, 3}, Partitions: same},
	} {
		if got := verifyVerdict(&report); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
