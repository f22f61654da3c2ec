package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/backup/format"
)

// listingIntervalFactor is the minimum time between periodic listings, as a multiple of the time that the last listing took.
const listingIntervalFactor = 20

// outcome is the result of a round.
type outcome struct {
	round    int64
	at       time.Time
	point    format.Name  // the complete restore point; Number is 0 if there is none
	complete bool         // the backup is up to date; point is still unset if the cluster has no topics
	copying  bool         // the newest generation's full copy is not finished
	forecast copyForecast // the forecast for that full copy
	storeErr error
	pointResult
}

// round reads the cluster's state once, and adds a restore point to each generation in use.
func (u *Uploader) round(ctx context.Context) outcome {
	o := outcome{round: u.rounds.Add(1)}
	full := u.fullDue.Swap(false)
	c := u.prepare(ctx, full, &o)
	if c != nil {
		o.at = c.readAt
		u.reportExcluded(c.State.Excluded)
		u.commitNotes(ctx)
		o.storeErr = u.takePoints(ctx, c, full, &o)
		u.commitNotes(ctx)
	} else if full && o.storeErr == nil { // keep the request, unless BackUpNow returns storeErr to the operator
		u.fullDue.Store(true)
	}
	if c == nil || o.storeErr != nil {
		o.complete = false
		o.point = format.Name{}
		if u.session != nil {
			u.session.stale = true
		}
	}
	if ctx.Err() == nil {
		u.reportOutcome(&o)
	}
	u.outcome.Set(o)
	return o
}

// commitNotes commits the backup's bookkeeping. A failure, as with a full Raft log, stops no upload; the next round retries.
func (u *Uploader) commitNotes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	if err := u.notes.commit(ctx, u.cluster, nil); err != nil {
		u.log.Debug("cannot commit the backup's metadata, and will try again", "error", err)
	}
}

// prepare reads the cluster's state, and syncs the session with the store. On failure it returns nil, with the error in o.
func (u *Uploader) prepare(ctx context.Context, full bool, o *outcome) *clusterState {
	c, err := u.readStateForPoint(ctx)
	o.readErr = err
	if err != nil {
		return nil
	}
	err = u.checkOrigin(c.Catalog)
	if err == nil {
		c, err = u.refreshSession(ctx, c, full, o)
	}
	if p, ok := errors.AsType[*forkError](err); ok {
		o.readErr = u.fork(ctx, c, p)
		if o.readErr != nil {
			return nil
		}
		c, err = u.refreshSession(ctx, c, full, o)
	}
	if errors.Is(err, errAwaitingDataDirs) {
		o.readErr = err
	} else {
		o.storeErr = err
	}
	if o.readErr != nil || o.storeErr != nil {
		return nil
	}
	return c
}

// refreshSession lists the store again if the session is stale, and then rereads the cluster's state.
func (u *Uploader) refreshSession(ctx context.Context, c *clusterState, full bool, o *outcome) (*clusterState, error) {
	notesBefore, folder := u.notes.read()
	s := u.session
	listingRequested := u.listingDue.Swap(false)
	if s != nil && s.folder == folder {
		s.stale = s.stale || listingRequested || time.Since(s.listedAt) > max(min(time.Hour, u.cfg.Keep/4), listingIntervalFactor*s.listingTime)
		if !s.stale {
			var err error
			s.stale, err = u.hasLostObjects(ctx, s, true)
			if !s.stale {
				return c, err
			}
		}
	}
	l := &storeScan{u: u, old: s, notesBefore: notesBefore, readErrs: make(map[uint64]error), folder: folder, listedAt: time.Now()}
	var err error
	if l.listing, err = u.archive.List(ctx, folder); err != nil {
		return c, err
	}
	l.listingTime = time.Since(l.listedAt)
	l.listedObjects = countObjects(l.listing.Generations)
	l.c, o.readErr = u.readStateForPoint(ctx)
	if o.readErr != nil {
		return c, nil
	}
	if _, currentFolder := u.notes.read(); currentFolder != folder {
		o.readErr = errors.New("another node has switched the backup to a new folder")
		return c, nil
	}
	if err := l.resume(ctx, full); err != nil {
		return l.c, err
	}
	u.session = new(l.session) // a copy, so that the listing can be freed
	// If the notes changed during the listing, another node may have stored a point that the listing lacks.
	u.session.stale = l.c.Notes.Number != c.Notes.Number
	u.updateReport(func(r *Report) { r.OldestMs = l.oldestPointMs() })
	u.maintainer.listing.Set(&clusterListing{folder: folder, listedAt: l.c.readAt, generations: l.generations, failedUploads: l.listing.FailedUploads})
	return l.c, nil
}

func (u *Uploader) takePoints(ctx context.Context, c *clusterState, full bool, o *outcome) (err error) {
	s := u.session
	if len(s.activeGenerations) == 0 && len(c.State.Topics)+len(c.State.Excluded) == 0 { // a new cluster, perhaps created as the target of a restore
		o.complete = true
		return nil
	}
	if u.writer == nil {
		if u.writer, err = format.NewWriter(u.archive.Keys); err != nil {
			return err
		}
	}
	u.chooseGenerations(s, c, full)
	readTime := max(time.Second, min(u.cfg.Interval, maxRoundTime))
	uploadedBefore := u.uploadedBytes.Load()
	began := time.Now()
	deadline := began.Add(readTime)
	firstIndex := s.generationsToSkip()
	for i, g := range slices.Clone(s.activeGenerations) {
		if i < firstIndex {
			continue
		}
		if earliest := time.Now().Add(readTime / 4); deadline.Before(earliest) { // a full copy must make progress under any load
			deadline = earliest
		}
		p := &pointWriter{u: u, g: g, c: c, deadline: deadline, throttledUntil: began, timedOut: make(map[int32]bool), uploads: uploadQueue{u: u}}
		if err := p.take(ctx); err != nil {
			u.writer = nil // the writer holds an unfinished object
			return fmt.Errorf("store a point: %w", err)
		}
		g.purges.blockedFullCopy = i > firstIndex && p.missedRecords && !p.hasMoreToRead
		deadline = deadline.Add(p.overhead)
		if g.firstCompleteNumber == 0 && p.hasMoreToRead {
			o.forecast = g.trend.update(g.remainingOffsets())
		}
		o.hasMoreToRead = o.hasMoreToRead || p.hasMoreToRead
		o.copying = g.firstCompleteNumber == 0
		o.missedRecords = o.missedRecords || p.missedRecords
		if i == firstIndex {
			o.missedOffsets = p.missedOffsets
			o.readErr = cmp.Or(p.readErr, c.logsErr)
		}
		if u.recordExpectedObject(g) {
			o.point = g.last
			o.complete = true
			o.readErr = nil
			s.activeGenerations = s.activeGenerations[i:]
		}
	}
	// If a network share was unmounted during this round, the uploads went to the bare mount point, and are not in the store.
	if u.uploadedBytes.Load() != uploadedBefore {
		var isLost bool
		if isLost, err = u.hasLostObjects(ctx, s, false); isLost {
			s.stale = true
			o.point = format.Name{}
			o.complete = false
			o.hasMoreToRead = true
		}
	}
	return err
}

// recordExpectedObject updates g's entry in notes.ExpectedObjects, and reports whether g's last point is complete and undamaged.
func (u *Uploader) recordExpectedObject(g *generation) (intact bool) {
	if !g.last.Complete {
		if g.lastComplete.Number == 0 && g.firstPoint.Number > 0 {
			u.notes.edit(g.last.Generation.ClusterFolder, func(n *notes) { n.addExpected(expectedObject{u.cfg.StoreID, g.firstPoint.String()}) })
		}
		return false
	}
	if g.lastComplete.Number == 0 { // this first complete point needs verifying, and the maintainer works only from listings
		u.listingDue.Store(true)
	}
	u.notes.edit(g.last.Generation.ClusterFolder, func(n *notes) {
		intact = !n.isDamaged(g.last.Generation.ID)
		if g.lastComplete.ID == g.last.ID {
			return
		}
		if g.lastComplete.Number > 0 {
			n.ExpectedObjects = without(n.ExpectedObjects, func(e expectedObject) bool { return e == expectedObject{u.cfg.StoreID, g.lastComplete.String()} })
		}
		n.addExpected(expectedObject{u.cfg.StoreID, g.last.String()})
	})
	g.lastComplete = g.last
	return intact
}
