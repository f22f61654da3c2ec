package backup

import (
	"context"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/sys/finding"
	meter "lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
)

const (
	// fullCopyStallTimeout is how long a full copy may make no net progress before lockstep status warns.
	fullCopyStallTimeout = time.Hour
	// manyObjects is the object count above which status warns. Listing so many takes about 100 MiB, and a thousand S3 requests.
	manyObjects = 1_000_000
)

// throttle limits the reads of a full copy's backlog to backup.bytes_per_second, averaged over the time since the round began.
func (p *pointWriter) throttle(ctx context.Context, bytes int) {
	p.throttledUntil = p.throttledUntil.Add(time.Duration(bytes) * time.Second / time.Duration(p.u.cfg.BytesPerSecond))
	if wait := time.Until(p.throttledUntil); wait > 0 {
		watch.Pause(ctx, wait)
	}
}

// remainingOffsets is how many offsets a full copy still had to read at one time.
type remainingOffsets struct {
	at             time.Time
	backlog, total int64 // up to the log end offsets when the copy began, and up to the current ones
}

// copyTrend tracks the progress of a full copy since its first point on this node.
type copyTrend struct {
	first, lastProgress remainingOffsets
}

type copyForecast struct {
	secondsLeft   float64 // the time until the backlog is stored; 0 if unknown
	fallingBehind bool    // producers write faster than the backup is stored
}

func (g *generation) remainingOffsets() remainingOffsets {
	r := remainingOffsets{at: time.Now()}
	for at, part := range g.progress.state.Partitions {
		r.backlog += max(0, g.backlogEnds[at]-part.StoredEnd)
		r.total += part.End - part.StoredEnd
	}
	return r
}

func (t *copyTrend) update(now remainingOffsets) (f copyForecast) {
	if t.first.at.IsZero() {
		t.first = now
		t.lastProgress = now
	}
	if now.backlog < t.lastProgress.backlog || now.total < t.lastProgress.total {
		t.lastProgress = now
	}

	left, _ := meter.Left(now.at.Sub(t.first.at), float64(t.first.backlog-now.backlog), float64(now.backlog))
	f.secondsLeft = left.Seconds()
	f.fallingBehind = now.at.Sub(t.lastProgress.at) > fullCopyStallTimeout
	return f
}

func countObjects(generations []*archive.Generation) (n int) {
	for _, g := range generations {
		n += len(g.Points)
	}
	return n
}

// sizeWarnings returns warnings if the cluster is too large or too busy for its backup. s may be nil.
func sizeWarnings(s *session, f copyForecast) (all []finding.Finding) {
	if f.fallingBehind {
		all = append(all, finding.New(finding.BackupFailing, "has a full copy that has come no closer to completion for an hour").
			WithNext("let the uploader and the store take more than twice what producers write"))
	}
	if s != nil && s.listedObjects > manyObjects {
		all = append(all, finding.New(finding.BackupStore, "has %d objects, whose listing takes the uploader's memory and delays points by %s",
			s.listedObjects, meter.Span(s.listingTime)).
			WithNext("if nobody needs the oldest restore points, lower backup.keep").WithPage("docs/operating/backup.md#limits"))
	}
	return all
}
