package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/internal/backup/format"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/sys/finding"
)

// Report is the backup status that a node announces to its peers.
type Report = monitor.BackupReport

const (
	// giveUpAfter is how long the store may fail before another node takes over the upload.
	giveUpAfter = 20 * time.Second
	// probeEvery is how often a standby node checks that it can read the last complete point from the store.
	probeEvery = time.Minute
)

// Report returns the status that this node announces. It is safe for concurrent use.
func (u *Uploader) Report() Report { return u.report.Get() }

func (u *Uploader) update(change func(*Report)) {
	u.reporting.Lock()
	defer u.reporting.Unlock()
	r := u.report.Get()
	change(&r)
	u.report.Set(r)
}

// startupRounds is how many rounds may fail with errNotInitialized before that is reported as a problem.
const startupRounds = 3

// announce updates the report with a round's outcome.
func (u *Uploader) announce(o *outcome) {
	problem, others := errorText(cmp.Or(o.storeErr, o.readErr)), []string(nil)
	if errors.Is(o.readErr, errNotInitialized) && o.round <= startupRounds {
		problem = ""
	}
	if u.session != nil {
		others = u.session.others
	}
	emptied := isEmptied(o.storeErr)
	u.update(func(r *Report) {
		if problem != "" && r.Problem == "" {
			u.log.Warn("the backup has no new complete point", "error", problem)
		}
		r.Problem, r.Copying, r.Unstored, r.Others = problem, o.copying, r.Unstored+o.unstored, others
		r.CopySeconds, r.SizeFindings = o.forecast.seconds, sizeWarnings(u.session, o.forecast)
		_, r.OfSize = finding.Messages(r.SizeFindings)
		if o.complete {
			r.CompleteMs, r.Point, r.Incomplete = o.at.UnixMilli(), "", false
		}
		if o.point.Number > 0 {
			r.Point, r.Generation = o.point.String(), max(r.Generation, o.point.Generation.Number)
			r.OldestMs = cmp.Or(r.OldestMs, o.point.TimeMs)
		}
		if emptied {
			r.Incomplete, r.OldestMs = true, 0
		}
	})
	u.announceNotes(o.at)
}

// announceNotes copies verification, damage and folder changes from the notes to the report. It is safe for concurrent use.
func (u *Uploader) announceNotes(at time.Time) {
	u.update(func(r *Report) {
		if !r.Uploading {
			return
		}
		n, folder := u.notes.read()
		r.VerifiedMs, r.Damage = n.Verified.AtMs, nil
		for _, d := range n.Damage {
			r.Damage = append(r.Damage, fmt.Sprintf("generation %d: %s", d.Number, d.Why))
			r.Incomplete = r.Incomplete || inGeneration(r.Point, d.Generation)
		}
		if r.Incomplete {
			r.VerifiedMs = 0
		}
		if f := n.Fork; f.From == "" || at.Sub(time.UnixMilli(f.AtMs)) >= u.cfg.Keep {
			r.Forked, r.ForkFindings = "", nil
		} else if !at.IsZero() {
			moved := finding.New(finding.BackupStore, "has taken the folder %s, because %s; this cluster no longer writes or deletes in %s", folder, f.Why, f.From).
				WithNext("keep the former folder while somebody may need it: lockstep restore --cluster FOLDER reads it").WithPage("docs/operating/backup.md#recovered-and-copied-clusters")
			r.Forked, r.ForkFindings = moved.What+", and lockstep restore --cluster reads it", []finding.Finding{moved}
		}
	})
}

func inGeneration(point string, generation uint64) bool {
	name, ok := format.ParseName(point)
	return ok && name.Generation.ID == generation
}

// mergeReports caches the uploader's report, so that the age of the last restore point is known while the uploader is down.
func (u *Uploader) mergeReports(uploader int32, reports map[int32]Report) {
	u.update(func(r *Report) {
		if r.Uploading = uploader == u.cfg.Self; r.Uploading {
			r.Unreached = ""
		} else {
			r.Problem, r.Undeleted, r.Unverified, r.Copying, r.OfStore, r.Others, r.Forked = "", "", "", false, nil, nil, ""
			r.CopySeconds, r.OfSize = 0, nil
			r.StoreFindings, r.SizeFindings, r.ForkFindings = nil, nil, nil
		}
		if other := reports[uploader]; !r.Uploading && other.CompleteMs != 0 {
			r.CompleteMs, r.OldestMs, r.Point, r.VerifiedMs, r.Incomplete, r.Damage = other.CompleteMs, other.OldestMs, other.Point, other.VerifiedMs, other.Incomplete, other.Damage
		}
		for _, other := range reports {
			if r.Generation = max(r.Generation, other.Generation); r.CompleteMs == 0 {
				r.CompleteMs, r.Point, r.Incomplete = other.CompleteMs, other.Point, other.Incomplete
			}
		}
	})
}

// giveUp lets another node become the uploader, if there is one. If the store fails on every node, the nodes take turns.
func (u *Uploader) giveUp(why error) {
	turn, reports := u.Report().Turn, u.cfg.Reports()
	for _, r := range reports {
		turn = max(turn, r.Turn)
	}
	own := reports[u.cfg.Self]
	own.Turn = turn + 1
	others := cloneMap(reports)
	if others[u.cfg.Self] = own; monitor.Uploader(others) == u.cfg.Self {
		return
	}
	u.log.Warn("this node cannot use the store, so another node takes over the backup", "error", why)
	u.update(func(r *Report) { r.Turn, r.Unreached = own.Turn, why.Error() })
}

// probe checks that this standby node can reach the store, before it has to take over.
func (u *Uploader) probe(ctx context.Context) {
	if r := u.Report(); r.Point != "" && !r.Incomplete {
		if err := u.checkExists(ctx, r.Point); ctx.Err() == nil {
			u.update(func(r *Report) { r.Unreached = errorText(err) })
		}
	}
}
