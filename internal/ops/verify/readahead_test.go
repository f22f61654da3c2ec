package verify

import (
	"testing"

	"lockstep/internal/admin"
)

func TestSmallLogsShareTheirRequests(t *testing.T) {
	const partitions = 2*admin.MaxDigestQueries + 1
	nodes := three(t)
	for _, n := range nodes {
		n.more = partitions - 1
	}

	r := check(t, nodes, nil)
	if !r.Identical || len(r.Partitions) != partitions {
		t.Fatalf("%d partitions, problems %q", len(r.Partitions), r.Problems)
	}
	for _, p := range r.Partitions {
		if p.Batches != 4 || len(p.Nodes) != len(nodes) {
			t.Fatalf("partition %+v", p)
		}
	}
	for _, n := range nodes {
		single := 0
		if n.streams {
			single = 2 * partitions
		}
		if n.requests["/digests"] != 2*3 || n.requests["/digest"] != single {
			t.Errorf("node %d got the requests %v", n.id, n.requests)
		}
	}
}
