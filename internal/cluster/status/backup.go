package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

// lateAfter is how much older than backup.interval the last complete point may be.
const lateAfter = 5 * time.Minute

// unverifiedAfter allows a day between two verifications, and a day for the verification itself.
const unverifiedAfter = 48 * time.Hour

// Backup is the status of the continuous backup. The store is the backup's destination.
type Backup struct {
	Uploader int32 `json:"uploader"` // the node that uploads, or 0
	// Age is the time since the backup was last up to date, or -1 if unknown.
	Age     float64   `json:"age_seconds"`
	Oldest  time.Time `json:"oldest,omitzero"`   // the time of the oldest restore point
	Copying bool      `json:"copying,omitempty"` // true while a full copy runs
	Problem string    `json:"problem,omitempty"` // why the last attempt failed
	// CopySeconds is the time until the full copy has the records that existed at its start. It is absent if unknown.
	CopySeconds float64 `json:"copy_seconds_left,omitempty"`
	// Verified is the age of the newest restore point that was read back in full. It is absent if none was.
	Verified *float64 `json:"proven_seconds,omitempty"`
	// Damaged is true if the store has lost a part of the last complete restore point.
	Damaged bool `json:"damaged,omitempty"`
	// ReadOnly is true if nothing is uploaded, because no running node has a backup.interval.
	ReadOnly bool `json:"read_only,omitempty"`
	// Stopped is true if the last complete restore point is damaged, or over five minutes older than backup.interval. It is also true
	// if no such point is known, and the last attempt has failed.
	Stopped bool `json:"stopped,omitempty"`
	// ExcludedCount is the number of topics that backup.exclude leaves out.
	ExcludedCount int `json:"excluded_count,omitempty"`
	// Excluded are the names of the first 20 of those topics.
	Excluded []string `json:"excluded_topics,omitempty"`
}

// ExcludedText names the topics that backup.exclude leaves out.
func (b *Backup) ExcludedText() string {
	text := strings.Join(b.Excluded, ", ")
	if more := b.ExcludedCount - len(b.Excluded); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

func (b *Backup) isLate(r announce.BackupReport) bool {
	return !b.ReadOnly && b.Age > (lateAfter+time.Duration(r.IntervalMs)*time.Millisecond).Seconds()
}

func (b *Backup) String() string {
	text := "no complete point yet"
	switch {
	case b.ReadOnly:
		return "only read (backup.interval is 0)"
	case b.Damaged:
		text = "its last point is damaged or gone"
	case b.Age >= 0:
		text = "complete " + progress.Seconds(b.Age) + " ago"
	}
	if b.Verified != nil {
		text += ", verified " + progress.Seconds(*b.Verified) + " ago"
	} else if !b.Oldest.IsZero() && !b.Damaged {
		text += ", not verified yet"
	}
	if !b.Oldest.IsZero() {
		text += ", back to " + b.Oldest.UTC().Format("2 Jan 15:04 MST")
	}
	if b.Copying {
		text += ", making a full copy"
	}
	if b.CopySeconds > 0 {
		text += ", " + progress.TimeLeft(b.CopySeconds)
	}
	if b.Uploader == 0 {
		return text + " (no node can upload)"
	}
	return fmt.Sprintf("%s (node %d)", text, b.Uploader)
}

// addBackup adds only warnings, never problems: an unreachable store must not block a rolling restart.
func (s *Cluster) addBackup(announced map[int32]*announce.Announcement, uploader int32, now time.Time) {
	var newest announce.BackupReport
	reports := make(map[int32]announce.BackupReport)
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		s.addRestore(id, announced[id].Restore)
		r := announced[id].Backup
		if r == nil {
			continue
		}

		reports[id] = *r
		if s.Backup == nil || id == uploader || newest.IntervalMs == 0 {
			s.Backup = &Backup{Uploader: uploader}
			newest = *r
		}
	}
	b := s.Backup
	if b == nil {
		return
	}
	age := func(ms int64) float64 {
		if ms == 0 || newest.Incomplete {
			return -1
		}
		return max(0, now.Sub(time.UnixMilli(ms)).Seconds())
	}
	b.Copying = newest.Copying
	b.Problem = oneLine(newest.Problem)
	b.ReadOnly = newest.IntervalMs == 0
	b.Damaged = newest.Incomplete
	b.CopySeconds = newest.CopySeconds
	if verified := age(newest.VerifiedMs); verified >= 0 {
		b.Verified = &verified
	}
	b.Age = age(newest.CompleteMs)
	if hasNoPoint := newest.Point == "" && newest.OldestMs == 0; hasNoPoint && s.Topics > 0 {
		b.Age = -1 // the backup was up to date only while the cluster had no topics, as before a migration has adopted them
	}
	b.Stopped = b.isLate(newest) || b.Damaged || b.Age < 0 && b.Problem != ""
	b.ExcludedCount = newest.Excluded.Count
	b.Excluded = newest.Excluded.Topics
	if newest.OldestMs != 0 {
		b.Oldest = time.UnixMilli(newest.OldestMs).UTC()
	}
	for _, warning := range slices.Concat(b.warnings(newest), nodeBackupWarnings(reports, b.Problem == "")) {
		warning.What = "the backup " + oneLine(warning.What)
		s.add(warning)
	}
}

// warnings returns the warnings in the uploading node's report. Each continues the words "the backup ".
func (b *Backup) warnings(r announce.BackupReport) (all []finding.Finding) {
	switch {
	case b.isLate(r):
		all = append(all, finding.New(finding.BackupFailing, "has had no complete point for %s: %s", progress.Seconds(b.Age), cmp.Or(b.Problem, "the store is too slow, or does not respond")))
	case b.Problem != "":
		all = append(all, finding.New(finding.BackupFailing, "has no new complete point: %s", b.Problem))
	}

	for _, damage := range r.Damage {
		all = append(all, finding.New(finding.BackupDamaged, "is damaged in %s, and a newer full copy replaces it", damage))
	}

	switch {
	case r.Unverified != "":
		all = append(all, finding.New(finding.BackupUnverified, "cannot be read back: %s", r.Unverified))
	case b.Verified != nil && *b.Verified > unverifiedAfter.Seconds():
		all = append(all, finding.New(finding.BackupUnverified, "has not been read back for two days"))
	}

	all = append(all, storeWarnings(r)...)
	for i := range all {
		all[i].Node = b.Uploader
	}
	return all
}

func storeWarnings(r announce.BackupReport) (all []finding.Finding) {
	const keep = "keep that folder as long as it may be needed, and then remove it from the store"
	if r.Undeleted != "" {
		all = append(all, finding.New(finding.BackupStore, "cannot delete its old generations: %s", r.Undeleted))
	}
	for _, folder := range r.Others {
		all = append(all, finding.New(finding.BackupStore, "has a generation from another history (a drill, or the time before a lockstep recover), and never deletes it: %s", folder).
			WithNext(keep))
	}

	for _, f := range slices.Concat(r.ForkFindings, r.StoreFindings, r.SizeFindings) {
		all = append(all, f.As(finding.Warning))
	}
	return all
}

// nodeBackupWarnings returns per-node warnings. A node that cannot reach the store is named only if the uploader can.
func nodeBackupWarnings(reports map[int32]announce.BackupReport, reached bool) (all []finding.Finding) {
	var keys []string
	distinct := make(map[string]bool)
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		r := reports[id]
		if r.Key != "" {
			keys = append(keys, fmt.Sprintf("node %d has %s", id, r.Key))
			distinct[r.Key] = true
		}
		if r.Unstored > 0 {
			all = append(all, finding.New(finding.BackupDamaged, "is missing %d offsets that were deleted before node %d could store them", r.Unstored, id).At(id))
		}
		if r.Unreached != "" && reached {
			all = append(all, finding.New(finding.BackupNode, "is not reachable from node %d, so that node could not take over the upload: %s", id, r.Unreached).At(id))
		}
	}

	if len(distinct) > 1 {
		all = append(all, finding.New(finding.BackupNode, "is encrypted with different keys (%s)", strings.Join(keys, ", ")).
			WithNext("give every node the same backup.key_file, with all of these keys in it and the same one first"))
	}
	return append(all, excludeWarnings(reports)...)
}

// excludeWarnings warns if a topic would enter or leave the backup when another node takes over the upload.
func excludeWarnings(reports map[int32]announce.BackupReport) []finding.Finding {
	var nodes []string
	distinct := make(map[string]bool)
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		if r := reports[id]; r.IntervalMs > 0 && r.Key != "" {
			patterns := cmp.Or(strings.Join(r.Excluded.Patterns, ","), "none")
			nodes = append(nodes, fmt.Sprintf("node %d has %s", id, patterns))
			distinct[patterns] = true
		}
	}
	if len(distinct) <= 1 {
		return nil
	}
	return []finding.Finding{finding.New(finding.BackupNode, "leaves out different topics on different nodes (%s)", strings.Join(nodes, "; ")).
		WithNext("give every node the same backup.exclude")}
}

func (s *Cluster) addRestore(id int32, r *announce.RestoreReport) {
	if r == nil {
		return
	}

	what := fmt.Sprintf("%d topics", r.Topics)
	if r.Topic != "" {
		what = "topic " + r.Topic
	}

	f := finding.New(finding.Restoring, "the backup is being restored by node %d: %s, %s of %s", id, what, progress.Bytes(r.Bytes), progress.Bytes(r.Total)).At(id)
	if r.Problem != "" {
		f.What += "; the restore is stalled: " + r.Problem
		f = f.WithNext("fix the reported cause, and the restore continues by itself")
	}
	s.add(f)
}

// oneLine puts joined errors on one line, and leaves out those that repeat an earlier one.
func oneLine(text string) string {
	var kept []string
	for line := range strings.SplitSeq(text, "\n") {
		if !slices.ContainsFunc(kept, func(earlier string) bool { return strings.HasSuffix(earlier, line) }) {
			kept = append(kept, line)
		}
	}
	return strings.Join(kept, "; ")
}
