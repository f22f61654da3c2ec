package status

import (
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

func TestCopyIsNamedAsTheCause(t *testing.T) {
	for want, spool := range map[string]apply.SpoolStatus{
		"copies partitions of Raft group 0 (about 90 s left)": {Bytes: 6, Limit: 10},
		"wait until node 2 has copied them (about 90 s left)": {Bytes: 11, Limit: 10, Full: []fsm.TP{{Topic: 1}}},
		"until its copies end (about 90 s left): no space":    {Error: "no space"},
	} {
		copies := announce.GroupReport{Table: replicastate.Table{Others: replicastate.Copying}, Log: announce.GroupLogReport{Spool: &spool}}
		announced := map[int32]*announce.Announcement{
			1: {Node: 1, Groups: []announce.GroupReport{{Leading: true, Servers: map[int32]bool{1: true, 2: true}}}},
			2: {Node: 2, Groups: []announce.GroupReport{copies}, Recovery: &announce.RecoveryReport{Copy: &announce.CopyReport{Seconds: 90}}},
		}

		var s Cluster
		s.addSpool(announced[2], announced)
		if got := strings.Join(append(s.Problems(), s.Warnings()...), "\n"); !strings.Contains(got, want) {
			t.Errorf("%q does not say %q", got, want)
		}
	}
}
