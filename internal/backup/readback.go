package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/sys/watch"
)

// A generation grows by all that is written, up to many times the brokers' size. So a pass reads the objects that it must, and
// of the others only what backup.bytes_per_second allows in passTime. A small generation is read whole.
const (
	// readBackEvery is a day, less the time between two listings of the store.
	readBackEvery = 23 * time.Hour
	// passTime leaves a pass some hours to spare before the next is due.
	passTime = 20 * time.Hour
	// lateObjects is how much older than a listing an object may be that the listing lacks, as that of a second uploader.
	lateObjects = 10 * time.Minute
	// readBackRate applies if backup.bytes_per_second is 0. An object counts as at least leastBytes, to limit the request rate.
	readBackRate = 32 << 20
	leastBytes   = 128 << 10
	// stepBytes are read back at once, or half a second's worth if that is more, up to maxStepBytes.
	stepBytes    = 16 << 20
	maxStepBytes = 64 << 20
)

// reading is a verification pass over objects of a generation: a complete point also needs the incomplete ones before it.
// Missing objects were already recorded as damage when the store was listed.
type reading struct {
	of     *archive.Generation
	result verification // holds once nothing is left
	whole  bool         // no object is left out
	left   []archive.Point

	rate    float64     // bytes per second
	due     time.Time   // of its next step
	ended   time.Time   // when its last step finished
	listing *ownListing // the newest by which it is still needed
}

func (r *reading) underWay() bool { return r != nil && len(r.left) > 0 }

// continues reports whether the next step needs no look at the listing. That would walk all objects.
func (r *reading) continues(c *ownListing) bool { return r.underWay() && r.listing == c }

func (r *reading) began() time.Time { return time.UnixMilli(r.result.AtMs) }

func weight(p *archive.Point) float64 { return float64(max(p.Size, leastBytes)) }

// plan returns a pass over the objects up to result.Through: all that are required, and the others in turns, from the number
// result.Next on.
func (k *keeper) plan(g *archive.Generation, result verification, required func(*archive.Point) bool) *reading {
	r := &reading{of: g, result: result, rate: float64(cmp.Or(k.u.cfg.BytesPerSecond, readBackRate))}
	points := g.Points[:firstFrom(g.Points, result.Through+1)]
	start, budget := firstFrom(points, result.Next), r.rate*passTime.Seconds()

	var bytes float64
	var firstMs, lastMs int64
	for i := range points {
		p := &points[(start+i)%len(points)]
		switch {
		case required(p):
			firstMs, lastMs = min(cmp.Or(firstMs, p.TimeMs), p.TimeMs), max(lastMs, p.TimeMs)
		case budget > 0:
			budget -= weight(p)
			r.result.Next = p.Number
		default:
			continue
		}
		r.left = append(r.left, *p)
		bytes += weight(p)
	}
	slices.SortFunc(r.left, func(a, b archive.Point) int { return cmp.Compare(a.Number, b.Number) })
	r.whole = len(r.left) == len(points)

	// Reading must gain on writing: it takes passTime for each day of uploads.
	days := (time.Duration(lastMs-firstMs) * time.Millisecond).Hours() / 24
	r.rate = max(r.rate, bytes/(max(1, days)*passTime.Seconds()))
	return r
}

// firstFrom returns the index of the first point that has the number or a higher one.
func firstFrom(points []archive.Point, number int64) int {
	i, _ := slices.BinarySearchFunc(points, number, func(p archive.Point, n int64) int { return cmp.Compare(p.Number, n) })
	return i
}

func (k *keeper) asListed(g *archive.Generation, c *ownListing) verification {
	return verification{Store: k.u.cfg.Store, Generation: g.ID, AtMs: c.at.UnixMilli(), Through: g.Points[len(g.Points)-1].Number}
}

// planSuccessor requires the first complete point, which is as new as anything in the generations before it.
func (k *keeper) planSuccessor(g *archive.Generation, c *ownListing) *reading {
	first, _ := g.FirstComplete()
	return k.plan(g, k.asListed(g, c), func(p *archive.Point) bool { return p.Number <= first.Number })
}

// planDaily requires the objects that were never read back. It resumes the pass of an earlier uploader.
func (k *keeper) planDaily(g *archive.Generation, c *ownListing, n *notes) *reading {
	var last verification
	if n.Verified.Generation == g.ID {
		last = n.Verified
	}

	begun := n.Pass
	if begun.Result.Generation != g.ID || begun.Result.Store != k.u.cfg.Store {
		begun = pass{Result: k.asListed(g, c)}
	}
	begun.Result.Next = last.Next

	r := k.plan(g, begun.Result, func(p *archive.Point) bool {
		return p.Number > last.Through || p.TimeMs > last.AtMs-lateObjects.Milliseconds()
	})
	r.left = r.left[firstFrom(r.left, begun.Reached):]
	return r
}

// verifyNewest reads the newest complete point back, once a day.
func (k *keeper) verifyNewest(ctx context.Context, c *ownListing) (more bool, err error) {
	if !k.daily.continues(c) && !c.verified {
		k.daily = k.dueDaily(c)
		c.verified = k.daily == nil
	}
	if k.daily == nil {
		return false, nil
	}

	k.daily.listing = c
	err = k.read(ctx, k.daily)
	return err == nil, err
}

// dueDaily returns nil if no pass is due. One that is under way is finished first, even if its generation has a successor.
func (k *keeper) dueDaily(c *ownListing) *reading {
	n, folder := k.u.book.read()
	if folder != c.folder {
		return nil
	}

	var newest *archive.Generation
	for _, g := range c.generations {
		if k.daily.underWay() && k.daily.of.ID == g.ID && !n.damaged(g.ID) {
			return k.daily
		}
		if _, complete := g.Newest(time.Time{}, true); complete {
			newest = g
		}
	}

	recent := c.at.Sub(time.UnixMilli(n.Verified.AtMs)).Abs() < readBackEvery
	if newest == nil || n.damaged(newest.ID) || n.Verified.Generation == newest.ID && recent {
		return nil
	}
	return k.planDaily(newest, c, &n)
}

// read verifies the next objects, if they are due. It returns an error if the store does not respond.
func (k *keeper) read(ctx context.Context, r *reading) error {
	began := time.Now()
	if began.Before(r.due) {
		return nil
	}

	n, bytes := 0, 0.0
	for ; n < len(r.left) && bytes < min(max(stepBytes, r.rate/2), maxStepBytes); n++ {
		bytes += weight(&r.left[n])
	}

	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	for c, err := range k.u.archive.Check(ctx, r.left[:n]) {
		if err != nil {
			return err
		}

		k.u.readBack.Add(c.Point.Size)
		if c.Damage != nil {
			k.u.noteDamage(r.of.Generation, r.began(), c.Damage)
			k.u.listingDue.Store(true)
			watch.Signal(k.u.wake)
			r.left = nil
			return nil
		}
	}

	r.left = r.left[n:]
	r.due = began.Add(time.Duration(bytes / r.rate * float64(time.Second)))
	k.noteRead(r)
	return nil
}

func (k *keeper) noteRead(r *reading) {
	k.u.book.edit(r.of.Cluster, func(n *notes) {
		switch {
		case n.damaged(r.of.ID):
		case r == k.daily && r.underWay():
			n.Pass = pass{Result: r.result, Reached: r.left[0].Number}
		case r == k.daily:
			n.Verified, n.Pass = r.result, pass{}
		case r.whole && !r.underWay() && n.Verified.Generation == r.of.ID:
			n.Verified = r.result
		}
	})
}
