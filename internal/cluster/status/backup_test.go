package status

import (
	"strings"
	"testing"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

func TestBackup(t *testing.T) {
	now := time.Date(2027, 1, 15, 8, 0, 0, 0, time.UTC)
	ago := func(d time.Duration) int64 { return now.Add(-d).UnixMilli() }
	for _, c := range []struct {
		change        func(uploader, other *announce.BackupReport)
		line, warning string
	}{
		{func(_, _ *announce.BackupReport) {}, "complete 4 s ago, verified 3 h ago, back to 14 Jan 08:00 UTC (node 1)", ""},
		{func(u, _ *announce.BackupReport) { u.VerifiedMs = 0 }, "complete 4 s ago, not verified yet", ""},
		{func(u, _ *announce.BackupReport) { u.VerifiedMs = ago(49 * time.Hour) }, "complete", "has not been read back for two days"},
		{func(u, _ *announce.BackupReport) { u.Unverified = "denied" }, "complete", "cannot be read back: denied"},
		{func(u, _ *announce.BackupReport) { u.Incomplete, u.Damage = true, []string{"generation 1: x"} }, "its last point is damaged or gone, back", "is damaged in generation 1: x"},
		{func(u, _ *announce.BackupReport) {
			u.SizeFindings = []finding.Finding{finding.New(finding.BackupStore, "has many").WithNext("lower it")}
		}, "complete", "the backup has many; lower it"},
		{func(u, _ *announce.BackupReport) { u.Copying, u.CopySeconds, u.OldestMs = true, 600, 0 },
			"complete 4 s ago, verified 3 h ago, making a full copy, about 10 min left", ""},
		{func(_, o *announce.BackupReport) { o.Key = "b" }, "complete", "different keys (node 1 has a, node 2 has b)"},
		{func(_, o *announce.BackupReport) { o.Key = "" }, "complete", ""}, // an older build
		{func(_, o *announce.BackupReport) { o.Unreached = "denied" }, "complete", "not reachable from node 2, so that node could not take over the upload: denied"},
		{func(u, o *announce.BackupReport) { u.Problem, o.Unreached = "away", "away" }, "complete", "has no new complete point: away"},
	} {
		uploader := announce.BackupReport{IntervalMs: 10_000, Key: "a", CompleteMs: ago(4 * time.Second), VerifiedMs: ago(3 * time.Hour), OldestMs: ago(24 * time.Hour)}
		other, s := uploader, new(Cluster)
		c.change(&uploader, &other)
		s.addBackup(map[int32]*announce.Announcement{1: {Backup: &uploader}, 2: {Backup: &other}}, 1, now)
		if !strings.HasPrefix(s.Backup.String(), c.line) || len(s.Warnings()) != min(1, len(c.warning)) || !strings.Contains(strings.Join(s.Warnings(), ""), c.warning) {
			t.Errorf("%q with %q, want %q with %q", s.Backup, s.Warnings(), c.line, c.warning)
		}
	}
}

func TestBackupFromBeforeTheFirstTopicIsNotComplete(t *testing.T) {
	now := time.Now()
	announced := map[int32]*announce.Announcement{1: {Backup: &announce.BackupReport{IntervalMs: 10_000, CompleteMs: now.UnixMilli()}}}
	for topics, want := range []string{"complete 0 s ago", "no complete point yet"} {
		s := &Cluster{Topics: topics}
		s.addBackup(announced, 1, now)
		if !strings.HasPrefix(s.Backup.String(), want) {
			t.Errorf("with %d topics: %s", topics, s.Backup)
		}
	}
}
