package status

import (
	"strings"
	"testing"

	"lockstep/internal/cluster/safety"
	"lockstep/internal/sys/finding"
)

func TestGapIsNamedWhileNoBrokerHasItsRecord(t *testing.T) {
	for left, named := range map[int64]bool{0: false, 1_000_000_000: true} {
		s := &Cluster{NodeID: 1, Nodes: []Node{{ID: 1, Alive: true}}, Groups: []Group{{Members: []Replica{{Node: 1}}}}}
		s.Groups[0].Members[0].GapOffsets = left
		s.Safety = safety.Report{Current: true, UnderReplicated: 1, Partitions: []safety.UnderReplicated{{Topic: "orders"}}}
		s.addCauses()

		var said string
		for _, f := range s.Findings {
			if f.Kind == finding.NoCompleteReplica {
				said = f.What
			}
		}
		if said == "" || strings.Contains(said, "writing the gap") != named {
			t.Errorf("with %d offsets left, status says %q", left, said)
		}
	}
}
