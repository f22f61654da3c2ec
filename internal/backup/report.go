package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/internal/backup/format"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

// Report is the backup status that a node announces to its peers.
type Report = announce.BackupReport

const (
	// giveUpAfter is how long the store may fail before another node takes over the upload.
	giveUpAfter = 20 * time.Second
	// probeEvery is how often a standby node checks that it can read the last complete point from the store.
	probeEvery = time.Minute
)

// Report returns the status that this node announces. It is safe for concurrent use.
func (u *Uploader) Report() Report { return u.report.Get() }

func (u *Uploader) updateReport(change func(*Report)) {
	u.reportMu.Lock()
	defer u.reportMu.Unlock()
	r := u.report.Get()
	change(&r)
	u.report.Set(r)
}

// startupRounds is how many rounds may find the cluster still starting before that is reported as a problem.
const startupRounds = 3

// reportOutcome updates the report with a round's outcome.
func (u *Uploader) reportOutcome(o *outcome) {
	problem := errorText(cmp.Or(o.storeErr, o.readErr))
	var otherGenerations []string
	if starts := errors.Is(o.readErr, errNotInitialized) || errors.Is(o.readErr, errNoLeader); starts && o.storeErr == nil && o.round <= startupRounds {
		problem = ""
	}
	if u.session != nil {
		otherGenerations = u.session.otherGenerations
	}
	emptied := isEmptied(o.storeErr)
	u.updateReport(func(r *Report) {
		if problem != "" && r.Problem == "" {
			u.log.Warn("the backup has no new complete point", "error", problem)
		}
		r.Problem = problem
		r.Copying = o.copying
		r.Unstored += o.missedOffsets
		r.Others = otherGenerations
		r.CopySeconds = o.forecast.secondsLeft
		r.SizeFindings = sizeWarnings(u.session, o.forecast)
		if o.complete {
			r.CompleteMs = o.at.UnixMilli()
			r.Point = ""
			r.Incomplete = false
		}
		if o.point.Number > 0 {
			r.Point = o.point.String()
			r.Generation = max(r.Generation, o.point.Generation.Number)
			r.OldestMs = cmp.Or(r.OldestMs, o.point.TimeMs)
		}
		if emptied {
			r.Incomplete = true
			r.OldestMs = 0
		}
	})
	u.reportNotes(o.at)
}

// maxReportedTopics is how many excluded topics a report names.
const maxReportedTopics = 20

func (u *Uploader) reportExcluded(topics map[string]bool) {
	names := slices.Sorted(maps.Keys(topics))
	u.updateReport(func(r *Report) {
		r.Excluded.Count = len(names)
		r.Excluded.Topics = names[:min(len(names), maxReportedTopics)]
	})
}

// reportNotes copies verification, damage and folder changes from the notes to the report. It is safe for concurrent use.
func (u *Uploader) reportNotes(at time.Time) {
	u.updateReport(func(r *Report) {
		if !r.Uploading {
			return
		}
		n, folder := u.notes.read()
		r.VerifiedMs = n.LastVerification.AtMs
		r.Damage = nil
		for _, d := range n.Damage {
			r.Damage = append(r.Damage, fmt.Sprintf("generation %d: %s", d.GenerationNumber, d.Reason))
			r.Incomplete = r.Incomplete || inGeneration(r.Point, d.GenerationID)
		}
		if r.Incomplete {
			r.VerifiedMs = 0
		}
		if f := n.Fork; f.PreviousFolder == "" || at.Sub(time.UnixMilli(f.AtMs)) >= u.cfg.Keep {
			r.ForkFindings = nil
		} else if !at.IsZero() {
			forkFinding := finding.New(finding.BackupStore, "has taken the folder %s, because %s; this cluster no longer writes or deletes in %s",
				folder, f.Reason, f.PreviousFolder).
				WithNext("keep the former folder while somebody may need it: lockstep restore --cluster FOLDER reads it").WithPage("docs/operating/backup.md#recovered-and-copied-clusters")
			r.ForkFindings = []finding.Finding{forkFinding}
		}
	})
}

func inGeneration(point string, generation uint64) bool {
	name, ok := format.ParseName(point)
	return ok && name.Generation.ID == generation
}

// mergeReports caches the uploader's report, so that the age of the last restore point is known while the uploader is down.
func (u *Uploader) mergeReports(uploader int32, reports map[int32]Report) {
	u.updateReport(func(r *Report) {
		r.Uploading = uploader == u.cfg.Self
		if r.Uploading {
			r.Unreached = ""
		} else {
			r.Problem = ""
			r.Undeleted = ""
			r.Unverified = ""
			r.Copying = false
			r.Others = nil
			r.CopySeconds = 0
			r.StoreFindings = nil
			r.SizeFindings = nil
			r.ForkFindings = nil
		}
		if other := reports[uploader]; !r.Uploading && other.CompleteMs != 0 {
			r.CompleteMs = other.CompleteMs
			r.OldestMs = other.OldestMs
			r.Point = other.Point
			r.VerifiedMs = other.VerifiedMs
			r.Incomplete = other.Incomplete
			r.Damage = other.Damage
		}
		for _, other := range reports {
			r.Generation = max(r.Generation, other.Generation)
			if r.CompleteMs == 0 {
				r.CompleteMs = other.CompleteMs
				r.Point = other.Point
				r.Incomplete = other.Incomplete
			}
		}
	})
}

// giveUp raises this node's Turn, so that another node, if there is one, becomes the uploader. If all fail, the nodes take turns.
func (u *Uploader) giveUp(why error) {
	turn := u.Report().Turn
	reports := u.cfg.Reports()
	for _, r := range reports {
		turn = max(turn, r.Turn)
	}
	ownReport := reports[u.cfg.Self]
	ownReport.Turn = turn + 1
	updatedReports := cloneMap(reports)
	updatedReports[u.cfg.Self] = ownReport
	if announce.Uploader(updatedReports) == u.cfg.Self {
		return
	}
	u.log.Warn("this node cannot use the store, so another node takes over the backup", "error", why)
	u.updateReport(func(r *Report) {
		r.Turn = ownReport.Turn
		r.Unreached = why.Error()
	})
}

// probe checks that this standby node can reach the store, before it has to take over.
func (u *Uploader) probe(ctx context.Context) {
	if r := u.Report(); r.Point != "" && !r.Incomplete {
		err := u.checkExists(ctx, r.Point)
		if ctx.Err() == nil {
			u.updateReport(func(r *Report) { r.Unreached = errorText(err) })
		}
	}
}
