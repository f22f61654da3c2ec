package backup

import (
	"context"
	"errors"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/store"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

const (
	// verifyRetryDelay is how long verification pauses after an error of the store.
	verifyRetryDelay     = time.Minute
	maxConcurrentDeletes = 8
)

// maintainer verifies the backup by reading it back, and deletes expired generations. Both are slow, so it has its own goroutine.
// It keeps running while uploads fail, because deleting may free space in a full store.
type maintainer struct {
	u       *Uploader
	listing watch.Value[*clusterListing] // nil while this node is not the uploader
	// deletionPending means that a generation has expired, and will be deleted once its successor is verified.
	deletionPending atomic.Bool

	// Only the goroutine of run uses these fields. successorPass verifies the generation that replaces the expired ones.
	successorPass, dailyPass *verifyPass
	inspectedAt              time.Time
}

// clusterListing is the part of a listing of the store that this cluster has written.
type clusterListing struct {
	folder          string
	listedAt        time.Time
	generations     []*archive.Generation
	failedUploads   []archive.Point
	damageRechecked bool // recheckDamage has run
	noPassDue       bool // dueDaily has found no daily pass to run

	// expiryDone means that expire has nothing more to do for this listing. expiryErr is the error of its last call.
	expiryDone bool
	expiryErr  error
}

var errVerifyTooSlow = errors.New("the next generation must be read back first, and that takes more than half of backup.keep: " +
	"raise backup.bytes_per_second")

func (k *maintainer) run(ctx context.Context) {
	for {
		c, changed := k.listing.Changed()
		var again <-chan time.Time
		switch {
		case c == nil:
			k.successorPass = nil
			k.dailyPass = nil
		case k.step(ctx, c) && ctx.Err() == nil:
			continue
		case k.dailyPass.inProgress() || k.successorPass.inProgress():
			again = time.After(verifyRetryDelay)
		default:
			c.generations = nil // free the large listing; the next one comes within the hour
		}
		k.deletionPending.Store(false)
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// step does the next unit of work, and reports whether more work remains.
func (k *maintainer) step(ctx context.Context, c *clusterListing) bool {
	if !c.expiryDone || !k.dailyPass.canContinue(c) {
		more, err := k.expire(ctx, c)
		c.expiryDone = !more
		c.expiryErr = err
	}
	k.deletionPending.Store(!c.expiryDone)

	// Verifying a successor may take most of a day, so the daily pass is interleaved with it.
	var due []time.Time
	if !c.expiryDone && k.successorPass.canContinue(c) {
		due = append(due, k.successorPass.nextStepAt)
	}

	var verifying bool
	var verifyErr error
	if c.expiryDone || due != nil {
		k.inspectBucket(ctx)
		k.recheckDamage(ctx, c)
		verifying, verifyErr = k.verifyNewest(ctx, c)
	}
	if verifying && k.dailyPass.inProgress() {
		due = append(due, k.dailyPass.nextStepAt)
	}

	if ctx.Err() == nil {
		k.u.updateReport(func(r *Report) {
			r.Undeleted = errorText(c.expiryErr)
			r.Unverified = errorText(verifyErr)
		})
		k.u.reportNotes(c.listedAt)
	}
	if due != nil {
		watch.Pause(ctx, time.Until(slices.MinFunc(due, time.Time.Compare)))
	}
	return !c.expiryDone || verifying
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// inspectBucket periodically checks the bucket's versioning and lifecycle rules for settings that harm the backup.
func (k *maintainer) inspectBucket(ctx context.Context) {
	if time.Since(k.inspectedAt) < min(time.Hour, k.u.cfg.Keep/4) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	var findings []finding.Finding
	for _, c := range store.Concerns(ctx, k.u.archive.Store) {
		findings = append(findings, finding.New(finding.BackupStore, "%s: %s", c.What, c.Why).WithNext("%s", c.Next))
	}

	k.inspectedAt = time.Now()
	k.u.updateReport(func(r *Report) { r.StoreFindings = findings })
}

// recheckDamage clears a damage record if its object is readable again, as after fixing a key or removing a delete marker.
func (k *maintainer) recheckDamage(ctx context.Context, c *clusterListing) {
	if c.damageRechecked {
		return
	}
	c.damageRechecked = true
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	n, _ := k.u.notes.read()
	for _, d := range n.Damage {
		i := slices.IndexFunc(c.generations, func(g *archive.Generation) bool { return g.ID == d.GenerationID })
		if i < 0 || d.AtMs >= c.listedAt.UnixMilli() || c.generations[i].CheckMissing() != nil {
			continue
		}
		points := c.generations[i].Points
		at := slices.IndexFunc(points, func(p archive.Point) bool {
			matches, _ := path.Match(d.Object, p.String()) // d.Object is a pattern if only the object's child reveals its name
			return matches
		})
		if at < 0 {
			continue
		}
		for checked, err := range k.u.archive.Check(ctx, points[at:at+1]) {
			if err == nil && checked.Damage == nil {
				k.u.notes.edit(c.folder, func(n *notes) {
					n.Damage = without(n.Damage, func(other damage) bool { return other.GenerationID == d.GenerationID })
				})
				k.u.log.Info("an object of the backup can be read again", "object", checked.Point.String())
				k.u.listingDue.Store(true)
			}
		}
	}
}

// expire deletes the generations that no point within backup.keep needs, as soon as their successor has been verified.
func (k *maintainer) expire(ctx context.Context, c *clusterListing) (more bool, err error) {
	now, clockAgreed := k.u.cluster.Now()
	if _, folder := k.u.notes.read(); !clockAgreed || folder != c.folder {
		return false, nil
	}
	if k.successorPass.canContinue(c) {
		return k.readSuccessor(ctx, now)
	}

	expired, successor := k.findExpired(c.generations, now)
	if r := k.successorPass; r != nil { // keep to the pass in progress, or a slow pass would restart with each new generation
		i := slices.IndexFunc(c.generations, func(g *archive.Generation) bool { return g.ID == r.generation.ID })
		if expiredBefore, passGeneration := k.findExpired(c.generations[:i+1], now); len(expiredBefore) > 0 && passGeneration.ID == r.generation.ID {
			expired = expiredBefore
			successor = passGeneration
		}
	}
	if len(expired) == 0 {
		k.successorPass = nil
		return false, k.deleteUnfinished(ctx, c, now)
	}
	// Reuse a recent verification. Otherwise the successor would be reread every hour while the store rejects deletions.
	if r := k.successorPass; r == nil || r.generation.ID != successor.ID || len(r.remaining) == 0 && c.listedAt.Sub(r.lastStepAt) > readBackEvery {
		k.successorPass = k.planSuccessor(successor, c)
		return true, nil
	}
	if k.successorPass.inProgress() {
		k.successorPass.listing = c
		return k.readSuccessor(ctx, now)
	}

	if err := k.checkNoRestore(ctx); err != nil {
		return false, err
	}
	g := expired[0]
	if k.dailyPass != nil && k.dailyPass.generation.ID == g.ID { // the daily pass would report the deleted objects as damage
		k.dailyPass = nil
	}
	if err := k.delete(ctx, g.Points); err != nil {
		return false, err
	}
	k.u.log.Info("deleted a generation of the backup", "generation", g.String(), "objects", len(g.Points))
	c.generations = c.generations[1:]
	k.u.listingDue.Store(true)
	return true, nil
}

// checkNoRestore fails while the backup may have the only copy of a topic that was in use.
func (k *maintainer) checkNoRestore(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	restoring, err := k.u.cluster.Restoring(ctx)
	if restoring {
		return errors.New("a restore that has not finished may need them")
	}
	return err
}

func (k *maintainer) readSuccessor(ctx context.Context, now time.Time) (more bool, err error) {
	k.deletionPending.Store(true)
	if err := k.verifyStep(ctx, k.successorPass); err != nil {
		return false, err
	}

	k.successorPass.lastStepAt = now
	if now.Sub(k.successorPass.began()) > k.u.cfg.Keep/2 {
		return true, errVerifyTooSlow
	}
	return true, nil
}

// findExpired returns the generations that can be deleted, and their successor: an undamaged generation that covers all of backup.keep.
func (k *maintainer) findExpired(generations []*archive.Generation, now time.Time) ([]*archive.Generation, *archive.Generation) {
	n, _ := k.u.notes.read()
	keep := k.u.longestKeep()
	limit := now.Add(-keep).UnixMilli()
	for i, g := range slices.Backward(generations) {
		if first, ok := g.FirstComplete(); !ok || first.TimeMs >= limit || n.isDamaged(g.ID) || g.CheckMissing() != nil {
			continue
		}
		firstNeeded := slices.IndexFunc(generations[:i], func(g *archive.Generation) bool {
			return slices.ContainsFunc(g.Points, func(p archive.Point) bool { return p.TimeMs >= limit && p.TimeMs <= now.Add(keep).UnixMilli() })
		})
		if firstNeeded >= 0 {
			i = firstNeeded
		}
		return generations[:i], g
	}
	return nil, nil
}

// deleteUnfinished deletes the leftovers of failed uploads. It waits for backup.keep, because points after a lost object look the same.
func (k *maintainer) deleteUnfinished(ctx context.Context, c *clusterListing, now time.Time) error {
	limit := now.Add(-k.u.longestKeep()).UnixMilli()
	all := c.failedUploads
	c.failedUploads = nil
	return k.delete(ctx, without(all, func(p archive.Point) bool { return p.TimeMs >= limit }))
}

// delete removes the newest objects first, so that the objects that remain after a crash can still be restored.
func (k *maintainer) delete(ctx context.Context, points []archive.Point) error {
	for len(points) > 0 {
		n := max(0, len(points)-maxConcurrentDeletes)
		step, cancel := context.WithTimeout(ctx, storeTimeout)
		var deletes errgroup.Group
		for _, p := range points[n:] {
			deletes.Go(func() error { return k.u.archive.Store.Delete(step, p.String()) })
		}
		err := deletes.Wait()
		cancel()
		if err != nil {
			return err
		}
		points = points[:n]
	}
	return nil
}
