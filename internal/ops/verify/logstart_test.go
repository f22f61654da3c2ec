package verify

import "testing"

// After a power cut one broker has only the rest of the batch around the log start.
func TestLogThatBeginsWithTheRestOfABatch(t *testing.T) {
	nodes := three(t)
	nodes[1].batches = logOf(3, 1, 2, 2, 2)[3:]
	for _, n := range nodes {
		n.start, n.info.Start = 6, 6
		for i := range n.batches {
			n.batches[i].Hash = ""
			withRecords(&n.batches[i])
		}
	}
	if r := check(t, nodes, nil); !r.Identical || len(r.Partitions[0].Nodes) != 3 {
		t.Fatalf("problems %q, partition %+v", r.Problems, r.Partitions[0])
	}
	withRecords(&nodes[1].batches[0], 7)
	if r := check(t, nodes, nil); r.Identical || r.Partitions[0].FirstDiff.Offset != 7 {
		t.Errorf("a record of the rest is missing: partition %+v", r.Partitions[0])
	}
}
