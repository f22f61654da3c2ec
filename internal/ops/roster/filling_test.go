package roster

import (
	"testing"

	"lockstep/internal/cluster/status"
)

func TestOneBarForAllNewNodes(t *testing.T) {
	nodes := []Node{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4, Witness: true}}
	members := []status.Member{{ID: 1, State: stateMember}, {ID: 2, State: "joining"}}
	f := copyProgress{}
	want := func(percent int) {
		t.Helper()
		f.note(nodes, members)
		if f.percent() != percent {
			t.Errorf("%d %% of %v, want %d", f.percent(), f, percent)
		}
	}
	want(0)
	f[2] = 90
	want(45)
	members[1].State = stateMember
	want(50)
}

func TestCopyThatEndedUnseenCountsAsComplete(t *testing.T) {
	progress := copyProgress{}
	progress.note([]Node{{ID: 2}, {ID: 3}}, []status.Member{{ID: 2, State: "joining", Copied: true}, {ID: 3, State: "joining"}})
	if got := progress.percent(); got != 50 {
		t.Errorf("one of two nodes has copied everything, and the bar shows %d%%", got)
	}
}
