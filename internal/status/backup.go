package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/internal/monitor"
	"lockstep/internal/progress"
)

// OfBackup begins the warnings about the backup.
const OfBackup = "the backup "

// lateAfter is how much older than backup.interval the last complete point may be.
const lateAfter = 5 * time.Minute

// Backup is the continuous backup.
type Backup struct {
	Uploader int32 `json:"uploader"` // 0 if there is none
	// Age is the time since the store last had everything, in seconds; -1 if that is not known.
	Age     float64   `json:"age_seconds"`
	Oldest  time.Time `json:"oldest,omitzero"`   // of the complete points
	Copying bool      `json:"copying,omitempty"` // a full copy is under way
	Problem string    `json:"problem,omitempty"`
	// ReadOnly says that no node that is up has an interval.
	ReadOnly bool `json:"read_only,omitempty"`
}

func (b *Backup) String() string {
	text := "no complete point yet"
	switch {
	case b.ReadOnly:
		return "only read (backup.interval is 0)"
	case b.Age >= 0:
		text = "complete " + about(b.Age) + " ago"
	}
	if !b.Oldest.IsZero() {
		text += ", back to " + b.Oldest.UTC().Format("2 Jan 15:04 MST")
	}
	if b.Copying {
		text += ", making a full copy"
	}
	if b.Uploader == 0 {
		return text + " (no node can upload)"
	}
	return fmt.Sprintf("%s (node %d)", text, b.Uploader)
}

// about writes seconds in the unit that suits them.
func about(seconds float64) string {
	switch {
	case seconds < 120:
		return fmt.Sprintf("%.0f s", seconds)
	case seconds < 2*3600:
		return fmt.Sprintf("%.0f min", seconds/60)
	}
	return fmt.Sprintf("%.0f h", seconds/3600)
}

// addBackup only warns: a store that is away is no reason to hold up a rolling restart.
func (s *Cluster) addBackup(announced map[int32]*monitor.Announcement, uploader int32, now time.Time) {
	var newest monitor.BackupReport
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		s.addRestore(id, announced[id].Restore)
		r := announced[id].Backup
		if r == nil {
			continue
		}
		if s.Backup == nil || id == uploader || newest.IntervalMs == 0 {
			s.Backup, newest = &Backup{Uploader: uploader, Age: -1}, *r
		}
		if r.Unstored > 0 {
			s.Warnings = append(s.Warnings, fmt.Sprintf(OfBackup+"lacks %d offsets that were deleted before node %d could store them", r.Unstored, id))
		}
	}
	b := s.Backup
	if b == nil {
		return
	}
	b.Copying, b.Problem, b.ReadOnly = newest.Copying, newest.Problem, newest.IntervalMs == 0
	if newest.CompleteMs != 0 {
		b.Age = max(0, now.Sub(time.UnixMilli(newest.CompleteMs)).Seconds())
	}
	if newest.OldestMs != 0 {
		b.Oldest = time.UnixMilli(newest.OldestMs).UTC()
	}
	switch late := b.Age > (lateAfter + time.Duration(newest.IntervalMs)*time.Millisecond).Seconds(); {
	case late && !b.ReadOnly:
		s.Warnings = append(s.Warnings, OfBackup+"has had no complete point for "+about(b.Age)+": "+cmp.Or(b.Problem, "the store is too slow, or does not respond"))
	case b.Problem != "":
		s.Warnings = append(s.Warnings, OfBackup+"has no new complete point: "+b.Problem)
	}
	if newest.Undeleted != "" {
		s.Warnings = append(s.Warnings, OfBackup+"cannot delete its old generations: "+newest.Undeleted)
	}
}

func (s *Cluster) addRestore(id int32, r *monitor.RestoreReport) {
	if r == nil {
		return
	}
	what := fmt.Sprintf("%d topics", r.Topics)
	if r.Topic != "" {
		what = "topic " + r.Topic
	}
	text := fmt.Sprintf(OfBackup+"is being restored by node %d: %s, %s of %s", id, what, progress.Bytes(r.Bytes), progress.Bytes(r.Total))
	if r.Problem != "" {
		text += "; it stands still, and lockstep restore --cancel removes it: " + r.Problem
	}
	s.Warnings = append(s.Warnings, text)
}
