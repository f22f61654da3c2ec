package announce

import (
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

func withOne(tp fsm.TP, s replicastate.State) replicastate.Table {
	return replicastate.TableOf(replicastate.Ready, map[fsm.TP]replicastate.State{tp: s})
}

func TestWhoHasAReplica(t *testing.T) {
	tp := fsm.TP{Topic: 7}
	node := func(up bool, g GroupReport) *Announcement {
		return &Announcement{Broker: BrokerReport{Up: up}, Groups: []GroupReport{g}}
	}
	ready := replicastate.Table{Others: replicastate.Ready}
	unserved := replicastate.Table{Others: replicastate.Ready, Unserved: replicastate.SetOf(tp)}
	leader := node(true, GroupReport{Leading: true, Term: 2, AppliedIndex: 9, Table: withOne(tp, replicastate.Copying)})

	for name, c := range map[string]struct {
		other           *Announcement
		isSource, whole bool
	}{
		"has it":           {node(true, GroupReport{BrokerIndex: 9, Table: ready}), true, true},
		"leads now":        {node(true, GroupReport{Leading: true, Term: 3, AppliedIndex: 12, Table: ready}), true, true},
		"is about to lead": {node(true, GroupReport{Leading: true, Term: 3, AppliedIndex: 12, Table: unserved}), false, false},
		"copies too":       {node(true, GroupReport{BrokerIndex: 9, Table: withOne(tp, replicastate.Copying)}), false, false},
		"has no broker":    {node(false, GroupReport{BrokerIndex: 9, Table: ready}), false, false},
		"is behind":        {node(true, GroupReport{BrokerIndex: 3, Table: withOne(tp, replicastate.Behind)}), true, false},
		"has diverged":     {node(true, GroupReport{BrokerIndex: 9, Table: replicastate.Table{Others: replicastate.Suspended}}), false, false},
		"does not say":     {node(true, GroupReport{BrokerIndex: 9}), false, false},
	} {
		announced := map[int32]*Announcement{1: leader, 2: c.other}
		if got := CopySources(0, tp, announced); slices.Equal(got, []int32{2}) != c.isSource {
			t.Errorf("the other node %s, and the sources are %v", name, got)
		}
		if got := HasWholeReplica(0, tp, announced); got != c.whole {
			t.Errorf("the other node %s: a whole replica is %t", name, got)
		}
	}
}

func TestManyCopiesDoNotHideAQuarantine(t *testing.T) {
	offline := slices.Repeat([]apply.PartitionStatus{{TopicID: 1, State: replicastate.Copying}}, 2*MaxReasons)
	offline = append(offline, apply.PartitionStatus{Topic: "t", TopicID: 2, State: replicastate.Quarantined, Reason: "other bytes"})
	rep := GroupReport{Reasons: WorstReasons(offline)}
	if got := rep.Quarantines(); len(rep.Reasons) != MaxReasons || !slices.Equal(got, []string{"t/0: other bytes"}) {
		t.Errorf("%d reasons, and the quarantines %q", len(rep.Reasons), got)
	}
}
