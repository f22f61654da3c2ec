package status

import (
	"fmt"
	"strings"
	"testing"

	"lockstep/internal/cluster/monitor"
)

// An accepted loss saves records too, and so does a rebuild that finds the only copy of a key.
func TestSavedRecordsAreNotBlamedOnApplications(t *testing.T) {
	s := Cluster{Nodes: []Node{{ID: 1, Recovery: &monitor.RecoveryReport{Saved: 3}}, {ID: 2}}}
	if said := fmt.Sprint(s.chores()); !strings.Contains(said, "node 1 has saved 3 records") || strings.Contains(said, "application") {
		t.Error(said)
	}
}
