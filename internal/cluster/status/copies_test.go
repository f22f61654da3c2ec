package status

import (
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/replica/apply"
)

func TestCopyIsNamedAsTheCause(t *testing.T) {
	for want, spool := range map[string]apply.SpoolStatus{
		"copies partitions of Raft group 0 (about 90 s left)": {Bytes: 6, Limit: 10},
		"wait until node 2 has copied them (about 90 s left)": {Bytes: 11, Limit: 10, Full: []fsm.TP{{Topic: 1}}},
		"until its copies end (about 90 s left): no space":    {Error: "no space"},
	} {
		copies := monitor.GroupReport{Offline: []apply.PartitionStatus{{State: string(apply.StateCopying)}}, Log: monitor.GroupLogReport{Spool: &spool}}
		announced := map[int32]*monitor.Announcement{
			1: {Node: 1, Groups: []monitor.GroupReport{{Leading: true, Servers: map[int32]bool{1: true, 2: true}}}},
			2: {Node: 2, Groups: []monitor.GroupReport{copies}, Recovery: &monitor.RecoveryReport{Copy: &monitor.CopyReport{Seconds: 90}}},
		}

		var s Cluster
		s.addSpool(announced[2], announced)
		if got := strings.Join(append(s.Problems, s.Warnings...), "\n"); !strings.Contains(got, want) {
			t.Errorf("%q does not say %q", got, want)
		}
	}
}
