package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/sys/watch"
)

// A generation grows with everything that is produced, up to many times the brokers' size. One verification (a pass) therefore reads
// the objects that it must (see planSuccessor and planDaily), and only as many others as backup.bytes_per_second allows in passTime.
const (
	// readBackEvery is one day minus the interval between two listings of the store.
	readBackEvery = 23 * time.Hour
	// passTime is the target duration of a pass. It leaves a few hours before the next pass is due.
	passTime = 20 * time.Hour
	// lateObjectMargin is how long after its time an object may appear in the store, for example if a second uploader has written it.
	lateObjectMargin = 10 * time.Minute
	// readBackRate replaces a backup.bytes_per_second of 0. An object counts as at least minObjectBytes, to limit the request rate.
	readBackRate   = 32 << 20
	minObjectBytes = 128 << 10
	// One step reads stepBytes, or as much as the rate allows in half a second if that is more, up to maxStepBytes.
	stepBytes    = 16 << 20
	maxStepBytes = 64 << 20
)

// verifyPass reads objects of a generation back from the store, including the incomplete points that a complete point needs.
// Missing objects were already recorded as damage when the store was listed.
type verifyPass struct {
	generation *archive.Generation
	result     verification // valid once no objects remain
	coversAll  bool         // the pass reads every object
	remaining  []archive.Point

	rate       float64 // bytes per second
	nextStepAt time.Time
	lastStepAt time.Time
	listing    *clusterListing // the newest listing that showed the pass to be still needed
}

func (r *verifyPass) inProgress() bool { return r != nil && len(r.remaining) > 0 }

// canContinue reports whether the pass was already checked against listing c, so that its next step need not scan all objects.
func (r *verifyPass) canContinue(c *clusterListing) bool { return r.inProgress() && r.listing == c }

func (r *verifyPass) began() time.Time { return time.UnixMilli(r.result.AtMs) }

func countedBytes(p *archive.Point) float64 { return float64(max(p.Size, minObjectBytes)) }

// plan returns a pass over the objects up to result.LastNumber. It includes all required objects, and as many others as the
// budget allows, round-robin from result.RereadNumber.
func (k *maintainer) plan(g *archive.Generation, result verification, required func(*archive.Point) bool) *verifyPass {
	r := &verifyPass{generation: g, result: result, rate: float64(cmp.Or(k.u.cfg.BytesPerSecond, readBackRate))}
	points := g.Points[:indexOfNumber(g.Points, result.LastNumber+1)]
	start := indexOfNumber(points, result.RereadNumber)
	budget := r.rate * passTime.Seconds()

	var bytes float64
	var firstMs, lastMs int64
	for i := range points {
		p := &points[(start+i)%len(points)]
		switch {
		case required(p):
			firstMs = min(cmp.Or(firstMs, p.TimeMs), p.TimeMs)
			lastMs = max(lastMs, p.TimeMs)
		case budget > 0:
			budget -= countedBytes(p)
			r.result.RereadNumber = p.Number
		default:
			continue
		}
		r.remaining = append(r.remaining, *p)
		bytes += countedBytes(p)
	}
	slices.SortFunc(r.remaining, func(a, b archive.Point) int { return cmp.Compare(a.Number, b.Number) })
	r.coversAll = len(r.remaining) == len(points)

	// Verification must keep up with the upload, so raise the rate until a day of uploads takes at most passTime to read.
	days := (time.Duration(lastMs-firstMs) * time.Millisecond).Hours() / 24
	r.rate = max(r.rate, bytes/(max(1, days)*passTime.Seconds()))
	return r
}

// indexOfNumber returns the index of the first point whose number is at least number.
func indexOfNumber(points []archive.Point, number int64) int {
	i, _ := slices.BinarySearchFunc(points, number, func(p archive.Point, n int64) int { return cmp.Compare(p.Number, n) })
	return i
}

func (k *maintainer) newVerification(g *archive.Generation, c *clusterListing) verification {
	return verification{StoreID: k.u.cfg.StoreID, GenerationID: g.ID, AtMs: c.listedAt.UnixMilli(), LastNumber: g.Points[len(g.Points)-1].Number}
}

// planSuccessor plans a pass that requires all objects up to the first complete point, which supersedes the earlier generations.
func (k *maintainer) planSuccessor(g *archive.Generation, c *clusterListing) *verifyPass {
	first, _ := g.FirstComplete()
	return k.plan(g, k.newVerification(g, c), func(p *archive.Point) bool { return p.Number <= first.Number })
}

// planDaily plans a pass that requires the objects which were never verified. It resumes an earlier uploader's unfinished pass.
func (k *maintainer) planDaily(g *archive.Generation, c *clusterListing, n *notes) *verifyPass {
	var last verification
	if n.LastVerification.GenerationID == g.ID {
		last = n.LastVerification
	}

	pass := n.DailyPass
	if pass.Result.GenerationID != g.ID || pass.Result.StoreID != k.u.cfg.StoreID {
		pass = passProgress{Result: k.newVerification(g, c)}
	}
	pass.Result.RereadNumber = last.RereadNumber

	r := k.plan(g, pass.Result, func(p *archive.Point) bool {
		return p.Number > last.LastNumber || p.TimeMs > last.AtMs-lateObjectMargin.Milliseconds()
	})
	r.remaining = r.remaining[indexOfNumber(r.remaining, pass.ResumeNumber):]
	return r
}

// verifyNewest runs one step of the daily verification of the newest complete point.
func (k *maintainer) verifyNewest(ctx context.Context, c *clusterListing) (more bool, err error) {
	if !k.dailyPass.canContinue(c) && !c.noPassDue {
		k.dailyPass = k.dueDaily(c)
		c.noPassDue = k.dailyPass == nil
	}
	if k.dailyPass == nil {
		return false, nil
	}

	k.dailyPass.listing = c
	err = k.verifyStep(ctx, k.dailyPass)
	return err == nil, err
}

// dueDaily returns the daily pass to run, or nil. A pass in progress is finished first, even if its generation has a successor.
func (k *maintainer) dueDaily(c *clusterListing) *verifyPass {
	n, folder := k.u.notes.read()
	if folder != c.folder {
		return nil
	}

	var newest *archive.Generation
	for _, g := range c.generations {
		if k.dailyPass.inProgress() && k.dailyPass.generation.ID == g.ID && !n.isDamaged(g.ID) {
			return k.dailyPass
		}
		if _, complete := g.Newest(time.Time{}, true); complete {
			newest = g
		}
	}

	recent := c.listedAt.Sub(time.UnixMilli(n.LastVerification.AtMs)).Abs() < readBackEvery
	if newest == nil || n.isDamaged(newest.ID) || n.LastVerification.GenerationID == newest.ID && recent {
		return nil
	}
	return k.planDaily(newest, c, &n)
}

// verifyStep verifies the next objects of a pass, if they are due. It returns an error if the store does not respond.
func (k *maintainer) verifyStep(ctx context.Context, r *verifyPass) error {
	began := time.Now()
	if began.Before(r.nextStepAt) {
		return nil
	}

	n := 0
	bytes := 0.0
	for ; n < len(r.remaining) && bytes < min(max(stepBytes, r.rate/2), maxStepBytes); n++ {
		bytes += countedBytes(&r.remaining[n])
	}

	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	for c, err := range k.u.archive.Check(ctx, r.remaining[:n]) {
		if err != nil {
			return err
		}

		k.u.readBackBytes.Add(c.Point.Size)
		if c.Damage != nil {
			k.u.recordDamage(r.generation.Generation, r.began(), c.Damage)
			k.u.listingDue.Store(true)
			watch.Signal(k.u.wake)
			r.remaining = nil
			return nil
		}
	}

	r.remaining = r.remaining[n:]
	r.nextStepAt = began.Add(time.Duration(bytes / r.rate * float64(time.Second)))
	k.recordProgress(r)
	return nil
}

func (k *maintainer) recordProgress(r *verifyPass) {
	k.u.notes.edit(r.generation.ClusterFolder, func(n *notes) {
		switch {
		case n.isDamaged(r.generation.ID):
		case r == k.dailyPass && r.inProgress():
			n.DailyPass = passProgress{Result: r.result, ResumeNumber: r.remaining[0].Number}
		case r == k.dailyPass:
			n.LastVerification = r.result
			n.DailyPass = passProgress{}
		case r.coversAll && !r.inProgress() && n.LastVerification.GenerationID == r.generation.ID:
			n.LastVerification = r.result
		}
	})
}
