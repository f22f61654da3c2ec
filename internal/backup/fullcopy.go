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
	// manyObjects is the size of a listing that causes a warning. It takes about 100 MiB of memory, and a thousand S3 requests.
	manyObjects = 1_000_000
)

// throttle limits a full copy's backlog to backup.bytes_per_second, averaged over the whole round including its other reads.
func (p *pointWriter) throttle(ctx context.Context, bytes int) {
	p.throttledUntil = p.throttledUntil.Add(time.Duration(bytes) * time.Second / time.Duration(p.u.cfg.BytesPerSecond))
	if wait := time.Until(p.throttledUntil); wait > 0 {
		watch.Pause(ctx, wait)
	}
}

// remainder is how many offsets a full copy still had to read at some time: of its initial backlog, and up to the current log ends.
type remainder struct {
	at           time.Time
	backlog, all int64
}

// copyTrend tracks the progress of a full copy since its first point on this node.
type copyTrend struct {
	first, lastProgress remainder
}

type copyForecast struct {
	seconds       float64 // until the backlog is stored; 0 if unknown
	fallingBehind bool    // producers write faster than the backup is stored
}

func (g *generation) remainder() remainder {
	r := remainder{at: time.Now()}
	for at, part := range g.progress.state.Partitions {
		r.backlog += max(0, g.backlog[at]-part.Stored)
		r.all += part.End - part.Stored
	}
	return r
}

func (t *copyTrend) update(now remainder) (f copyForecast) {
	if t.first.at.IsZero() {
		t.first, t.lastProgress = now, now
	}
	if now.backlog < t.lastProgress.backlog || now.all < t.lastProgress.all {
		t.lastProgress = now
	}

	left, _ := meter.Left(now.at.Sub(t.first.at), float64(t.first.backlog-now.backlog), float64(now.backlog))
	f.seconds = left.Seconds()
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
	if s != nil && s.objects > manyObjects {
		all = append(all, finding.New(finding.BackupStore, "has %d objects, whose listing takes the uploader's memory and delays points by %s", s.objects, meter.Span(s.listingTime)).
			WithNext("if nobody needs the oldest restore points, lower backup.keep").WithPage("docs/operating/backup.md#limits"))
	}
	return all
}
