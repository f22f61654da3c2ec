package status

import (
	"slices"
	"testing"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/sys/finding"
)

func TestJoinedErrorsOfTheBackupStayOnOneLine(t *testing.T) {
	var s Cluster
	report := &announce.BackupReport{IntervalMs: 1000, Problem: "read: no leader\nno leader\nno store"}
	s.addBackup(map[int32]*announce.Announcement{1: {Backup: report}}, 1, time.Now())

	if !slices.ContainsFunc(s.Findings, func(n finding.Finding) bool {
		return n.What == "the backup has no new complete point: read: no leader; no store"
	}) {
		t.Errorf("%q", s.Warnings())
	}
}

func TestDiskOfAStoppedBrokerIsUnknown(t *testing.T) {
	n := Node{Broker: Broker{State: "down"}, Disk: &diskspace.Report{Room: 1 << 30}}
	if free := n.DiskFree(); free != "" {
		t.Errorf("%s are free", free)
	}

	n.Disk.Low = true
	if n.DiskFree() == "" {
		t.Error("the full disk that may have stopped the broker is not shown")
	}
}

func TestRejectedNodeIsNotToldToAdopt(t *testing.T) {
	for problem, want := range map[finding.Reason]int{{}: 1, {Kind: finding.WrongDataDir, Text: "its data_dir is new"}: 0} {
		var s Cluster
		s.addFormerTopics(&announce.Announcement{Node: 2, Problem: problem.Text, ProblemKind: problem.Kind, FormerTopics: []string{"orders"}})
		if len(s.Problems()) != want {
			t.Errorf("with %q: %q", problem, s.Problems())
		}
	}
}
