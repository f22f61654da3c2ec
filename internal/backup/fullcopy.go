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
	// gainWithin is how long a full copy may get no closer to its end before status warns.
	gainWithin = time.Hour
	// manyObjects take about 100 MiB in each listing, and a thousand requests to S3.
	manyObjects = 1_000_000
)

// pace keeps the backlog of a full copy within backup.bytes_per_second. All of the round's time counts, also that of other reads.
func (p *point) pace(ctx context.Context, bytes int) {
	p.paced = p.paced.Add(time.Duration(bytes) * time.Second / time.Duration(p.u.cfg.BytesPerSecond))
	if wait := time.Until(p.paced); wait > 0 {
		watch.Pause(ctx, wait)
	}
}

// remainder is how many offsets a full copy lacked at a time: of its backlog, and up to the log ends.
type remainder struct {
	at           time.Time
	backlog, all int64
}

// copyTrend follows a full copy from its first point on this node.
type copyTrend struct {
	first, gained remainder
}

// forecast is what a copyTrend says.
type forecast struct {
	seconds float64 // until the backlog is stored; 0 if unknown
	losing  bool    // producers write faster than it is stored
}

func (g *generation) remainder() remainder {
	r := remainder{at: time.Now()}
	for at, part := range g.progress.state.Partitions {
		r.backlog += max(0, g.backlog[at]-part.Stored)
		r.all += part.End - part.Stored
	}
	return r
}

func (t *copyTrend) note(now remainder) (f forecast) {
	if t.first.at.IsZero() {
		t.first, t.gained = now, now
	}
	if now.backlog < t.gained.backlog || now.all < t.gained.all {
		t.gained = now
	}

	left, _ := meter.Left(now.at.Sub(t.first.at), float64(t.first.backlog-now.backlog), float64(now.backlog))
	f.seconds = left.Seconds()
	f.losing = now.at.Sub(t.gained.at) > gainWithin
	return f
}

func countObjects(generations []*archive.Generation) (n int) {
	for _, g := range generations {
		n += len(g.Points)
	}
	return n
}

// sizeWarnings says where the cluster outgrows its backup. s may be nil.
func sizeWarnings(s *session, f forecast) (all []finding.Finding) {
	if f.losing {
		all = append(all, finding.New(finding.BackupFailing, "has a full copy that has come no closer to completion for an hour").
			WithNext("let the uploader and the store take more than twice what producers write"))
	}
	if s != nil && s.objects > manyObjects {
		all = append(all, finding.New(finding.BackupStore, "has %d objects, whose listing takes the uploader's memory and delays points by %s", s.objects, meter.Span(s.took)).
			WithNext("if nobody needs the oldest restore points, lower backup.keep").WithPage("docs/operating/backup.md#limits"))
	}
	return all
}
