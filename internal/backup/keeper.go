package backup

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/store"
	"lockstep/internal/sys/mutant"
	"lockstep/internal/sys/watch"
)

const (
	// readBackEvery is a day, less the time between two listings of the store.
	readBackEvery = 23 * time.Hour
	// readBackRate applies if backup.bytes_per_second is 0. An object counts as at least leastBytes, to limit the request rate.
	readBackRate = 32 << 20
	leastBytes   = 128 << 10
	// stepBytes are read back at once.
	stepBytes = 16 << 20
	// deletesAtOnce is how many objects are deleted at the same time.
	deletesAtOnce = 8
)

// keeper verifies the backup by reading it back, and deletes expired generations (a full backup and its restore points). Both are
// slow, so it has its own goroutine. It keeps running while uploads fail, because deleting may free a full store.
type keeper struct {
	u     *Uploader
	given watch.Value[*ownListing] // nil while this node is not the uploader
	// freeing says that a generation has expired, and is deleted once its successor is verified.
	freeing atomic.Bool

	// Only the goroutine of run uses these.
	successor, daily *reading
	inspected        time.Time
}

// ownListing is the cluster's own part of a listing of the store.
type ownListing struct {
	folder      string
	at          time.Time
	generations []*archive.Generation
	unfinished  []archive.Point
	rechecked   bool // recheckDamage has run
}

// reading is a verification pass over all objects of a generation: a complete point also needs the incomplete ones before it.
// Missing objects were already recorded as damage when the store was listed.
type reading struct {
	of    *archive.Generation
	at    time.Time // of its listing
	left  []archive.Point
	ended time.Time // when its last step finished
}

var errSlow = errors.New("the next one must be read back first, and that takes more than half of backup.keep: raise backup.bytes_per_second")

func (k *keeper) give(c *ownListing) { k.given.Set(c) }

func (k *keeper) run(ctx context.Context) {
	for {
		c, changed := k.given.Changed()
		if c == nil {
			k.successor, k.daily = nil, nil
		} else if k.step(ctx, c) && ctx.Err() == nil {
			continue
		} else {
			c.generations = nil // free the large listing; the next one comes within the hour
		}
		k.freeing.Store(false)
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// step does the next piece of work, and reports whether more can be done.
func (k *keeper) step(ctx context.Context, c *ownListing) bool {
	more, undeleted := k.expire(ctx, c)
	var unread error
	if k.freeing.Store(more); !more {
		k.inspect(ctx)
		k.recheckDamage(ctx, c)
		more, unread = k.verifyNewest(ctx, c)
	}
	if ctx.Err() == nil {
		k.u.update(func(r *Report) { r.Undeleted, r.Unverified = text(undeleted), text(unread) })
		k.u.announceNotes(c.at)
	}
	return more
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// inspect periodically checks the bucket's versioning and lifecycle rules for settings that harm the backup.
func (k *keeper) inspect(ctx context.Context) {
	if time.Since(k.inspected) < min(time.Hour, k.u.cfg.Keep/4) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	warnings := store.Inspect(ctx, k.u.archive.Store)
	k.inspected = time.Now()
	k.u.update(func(r *Report) { r.OfStore = warnings })
}

// recheckDamage clears a damage record if its object is readable again, as after fixing a key or removing a delete marker.
func (k *keeper) recheckDamage(ctx context.Context, c *ownListing) {
	if c.rechecked {
		return
	}
	c.rechecked = true
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	n, _ := k.u.book.read()
	for _, d := range n.Damage {
		i := slices.IndexFunc(c.generations, func(g *archive.Generation) bool { return g.ID == d.Generation })
		if i < 0 || d.AtMs >= c.at.UnixMilli() || c.generations[i].Gap() != nil {
			continue
		}
		points := c.generations[i].Points
		at := slices.IndexFunc(points, func(p archive.Point) bool {
			named, _ := path.Match(d.Object, p.String()) // the star is the only wildcard that a name can have
			return named
		})
		if at < 0 {
			continue
		}
		for checked, err := range k.u.archive.Check(ctx, points[at:at+1]) {
			if err == nil && checked.Damage == nil {
				k.u.book.edit(c.folder, func(n *notes) {
					n.Damage = without(n.Damage, func(other damage) bool { return other.Generation == d.Generation })
				})
				k.u.log.Info("an object of the backup can be read again", "object", checked.Point.String())
				k.u.listingDue.Store(true)
			}
		}
	}
}

// verifyNewest reads the newest complete point back, once a day.
func (k *keeper) verifyNewest(ctx context.Context, c *ownListing) (more bool, err error) {
	n, folder := k.u.book.read()
	var newest *archive.Generation
	for _, g := range c.generations {
		if _, complete := g.Newest(time.Time{}, true); complete {
			newest = g
		}
	}
	if folder != c.folder || newest == nil || n.damaged(newest.ID) ||
		n.Verified.Generation == newest.ID && c.at.Sub(time.UnixMilli(n.Verified.AtMs)).Abs() < readBackEvery {
		k.daily = nil
		return false, nil
	}
	if k.daily == nil || k.daily.of.ID != newest.ID || len(k.daily.left) == 0 {
		k.daily = &reading{of: newest, at: c.at, left: newest.Points}
	}
	err = k.read(ctx, k.daily)
	return err == nil, err
}

// read verifies the next stepBytes, within the rate limit. It returns an error if the store does not respond.
func (k *keeper) read(ctx context.Context, r *reading) error {
	n, bytes := 0, int64(0)
	for ; n < len(r.left) && bytes < stepBytes; n++ {
		bytes += max(r.left[n].Size, leastBytes)
	}
	asking, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	due := time.Now().Add(time.Duration(float64(bytes) / float64(cmp.Or(k.u.cfg.BytesPerSecond, readBackRate)) * float64(time.Second)))
	for c, err := range k.u.archive.Check(asking, r.left[:n]) {
		if err != nil {
			return err
		}
		if k.u.readBack.Add(c.Point.Size); c.Damage != nil && !mutant.On(mutant.SkipReadBack) {
			k.u.noteDamage(r.of.Generation, r.at, c.Damage)
			k.u.listingDue.Store(true)
			watch.Signal(k.u.wake)
			r.left = nil
			return nil
		}
	}
	if r.left = r.left[n:]; len(r.left) > 0 {
		watch.Pause(ctx, time.Until(due))
		return nil
	}
	k.u.book.edit(r.of.Cluster, func(n *notes) {
		if !n.damaged(r.of.ID) && (r == k.daily || n.Verified.Generation == r.of.ID) {
			n.Verified = verification{k.u.cfg.Store, r.of.ID, r.at.UnixMilli()}
		}
	})
	return nil
}

// expire deletes the generations that no point within backup.keep needs, right after their successor was read back.
func (k *keeper) expire(ctx context.Context, c *ownListing) (more bool, err error) {
	now, vouched := k.u.cluster.Now()
	if _, folder := k.u.book.read(); !vouched || folder != c.folder {
		return false, nil
	}
	expired, successor := k.expired(c.generations, now)
	if r := k.successor; r != nil { // finish the pass in progress, or a slow one would restart for ever
		i := slices.IndexFunc(c.generations, func(g *archive.Generation) bool { return g.ID == r.of.ID })
		if before, begun := k.expired(c.generations[:i+1], now); len(before) > 0 && begun.ID == r.of.ID {
			expired, successor = before, begun
		}
	}
	if len(expired) == 0 {
		k.successor = nil
		return false, k.deleteUnfinished(ctx, c, now)
	}
	// Reuse a recent verification, or a store that rejects deletions would be reread every hour.
	if r := k.successor; r == nil || r.of.ID != successor.ID || len(r.left) == 0 && c.at.Sub(r.ended) > readBackEvery {
		k.successor = &reading{of: successor, at: c.at, left: successor.Points}
		return true, nil
	}
	if len(k.successor.left) > 0 {
		k.freeing.Store(true)
		if err = k.read(ctx, k.successor); err != nil {
			return false, err
		}
		if k.successor.ended = now; now.Sub(k.successor.at) > k.u.cfg.Keep/2 {
			return true, errSlow
		}
		return true, nil
	}
	g := expired[0]
	if err := k.delete(ctx, g.Points); err != nil {
		return false, err
	}
	k.u.log.Info("deleted a generation of the backup", "generation", g.String(), "objects", len(g.Points))
	c.generations = c.generations[1:]
	k.u.listingDue.Store(true)
	return true, nil
}

// expired returns the deletable generations, and the undamaged newer one that covers all of backup.keep.
func (k *keeper) expired(generations []*archive.Generation, now time.Time) ([]*archive.Generation, *archive.Generation) {
	n, _ := k.u.book.read()
	keep := k.u.longestKeep()
	limit := now.Add(-keep).UnixMilli()
	for i, g := range slices.Backward(generations) {
		if first, ok := g.FirstComplete(); !ok || first.TimeMs >= limit || n.damaged(g.ID) || g.Gap() != nil {
			continue
		}
		young := slices.IndexFunc(generations[:i], func(g *archive.Generation) bool {
			return slices.ContainsFunc(g.Points, func(p archive.Point) bool { return p.TimeMs >= limit && p.TimeMs <= now.Add(keep).UnixMilli() })
		})
		if young >= 0 {
			i = young
		}
		return generations[:i], g
	}
	return nil, nil
}

// deleteUnfinished deletes the leftovers of failed uploads, but only after backup.keep: they may belong to a damaged chain.
func (k *keeper) deleteUnfinished(ctx context.Context, c *ownListing, now time.Time) error {
	limit, all := now.Add(-k.u.longestKeep()).UnixMilli(), c.unfinished
	c.unfinished = nil
	return k.delete(ctx, without(all, func(p archive.Point) bool { return p.TimeMs >= limit }))
}

// delete begins with the newest objects, so that what a crash leaves can still be restored.
func (k *keeper) delete(ctx context.Context, points []archive.Point) error {
	for len(points) > 0 {
		n := max(0, len(points)-deletesAtOnce)
		step, cancel := context.WithTimeout(ctx, storeTimeout)
		var deletes errgroup.Group
		for _, p := range points[n:] {
			deletes.Go(func() error { return k.u.archive.Store.Delete(step, p.String()) })
		}
		err := deletes.Wait()
		if cancel(); err != nil {
			return err
		}
		points = points[:n]
	}
	return nil
}
