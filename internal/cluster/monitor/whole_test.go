package monitor

import (
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
)

func TestWholeNeedsARunningBroker(t *testing.T) {
	tp := fsm.TP{Topic: 7}
	node := func(up bool, g GroupReport) *Announcement {
		return &Announcement{Broker: BrokerReport{Up: up}, Groups: []GroupReport{g}}
	}
	copies := []apply.PartitionStatus{{TopicID: 7, State: string(apply.StateCopying)}}
	leader := node(true, GroupReport{Leading: true, Term: 2, AppliedIndex: 9, Offline: copies, NotReady: []fsm.TP{tp}})
	for name, c := range map[string]struct {
		other *Announcement
		want  bool
	}{
		"has it":             {node(true, GroupReport{BrokerIndex: 9}), true},
		"leads now":          {node(true, GroupReport{Leading: true, Term: 3, AppliedIndex: 12}), true},
		"copies too":         {node(true, GroupReport{BrokerIndex: 9, Offline: copies}), false},
		"has no broker":      {node(false, GroupReport{BrokerIndex: 9}), false},
		"is behind":          {node(true, GroupReport{BrokerIndex: 3}), false},
		"cannot list it all": {node(true, GroupReport{BrokerIndex: 9, Offline: make([]apply.PartitionStatus, maxOffline)}), false},
	} {
		if got := hasCompleteReplica(map[int32]*Announcement{1: leader, 2: c.other}, 0, tp); got != c.want {
			t.Errorf("the other node %s: %v", name, got)
		}
	}
}
