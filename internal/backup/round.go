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

// listingShare limits the time spent on listing a very large folder to 1/listingShare of the total.
const listingShare = 20

// outcome is the result of a round.
type outcome struct {
	round    int64
	at       time.Time
	point    format.Name  // the complete restore point; Number is 0 if there is none
	complete bool         // also true without a point if the cluster has no topics
	copying  bool         // a full copy is not finished
	forecast copyForecast // of that copy
	storeErr error
	pointResult
}

// round reads the cluster's state once, and adds a restore point to each generation in use.
func (u *Uploader) round(ctx context.Context) outcome {
	o := outcome{round: u.rounds.Add(1)}
	full := u.fullDue.Swap(false)
	c := u.prepare(ctx, full, &o)
	if c != nil {
		o.at = c.at
		u.commitNotes(ctx)
		o.storeErr = u.takePoints(ctx, c, full, &o)
		u.commitNotes(ctx)
	} else if full && o.storeErr == nil { // retry --full, unless the operator receives an error
		u.fullDue.Store(true)
	}
	if c == nil || o.storeErr != nil {
		if o.complete, o.point = false, (format.Name{}); u.session != nil {
			u.session.stale = true
		}
	}
	if ctx.Err() == nil {
		u.announce(&o)
	}
	u.outcome.Set(o)
	return o
}

// commitNotes commits the backup's bookkeeping. A failure, as with a full Raft log, stops no upload; the next round retries.
func (u *Uploader) commitNotes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	if err := u.notes.commit(ctx, u.cluster, nil); err != nil {
		u.log.Debug("the catalog does not have the backup's newest notes", "error", err)
	}
}

// prepare reads the cluster's state, and syncs the session with the store. On failure it returns nil, with the error in o.
func (u *Uploader) prepare(ctx context.Context, full bool, o *outcome) *clusterState {
	c, err := u.clusterState(ctx)
	if o.readErr = err; err != nil {
		return nil
	}
	err = u.checkOrigin(c.Catalog)
	if err == nil {
		c, err = u.refresh(ctx, c, full, o)
	}
	if p, ok := errors.AsType[*forkError](err); ok {
		if o.readErr = u.fork(ctx, c, p); o.readErr != nil {
			return nil
		}
		c, err = u.refresh(ctx, c, full, o)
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

// refresh lists the store again if the session is stale, and then rereads the cluster's state.
func (u *Uploader) refresh(ctx context.Context, c *clusterState, full bool, o *outcome) (*clusterState, error) {
	noted, folder := u.notes.read()
	s, asked := u.session, u.listingDue.Swap(false)
	if s != nil && s.folder == folder {
		if s.stale = s.stale || asked || time.Since(s.listedAt) > max(min(time.Hour, u.cfg.Keep/4), listingShare*s.listingTime); !s.stale {
			var err error
			if s.stale, err = u.lostObjects(ctx, s, true); !s.stale {
				return c, err
			}
		}
	}
	l := &storeScan{u: u, old: s, noted: noted, unreadable: make(map[uint64]error), session: session{folder: folder, listedAt: time.Now()}}
	var err error
	if l.listing, err = u.archive.List(ctx, folder); err != nil {
		return c, err
	}
	l.listingTime, l.objects = time.Since(l.listedAt), countObjects(l.listing.Generations)
	if l.c, o.readErr = u.clusterState(ctx); o.readErr != nil {
		return c, nil
	}
	if _, now := u.notes.read(); now != folder {
		o.readErr = errors.New("another node has switched the backup to a new folder")
		return c, nil
	}
	if err := l.resume(ctx, full); err != nil {
		return l.c, err
	}
	u.session = new(l.session) // a copy, so that the listing can be freed
	// Another node may have stored a point that the listing lacks.
	u.session.stale = l.c.Notes.Number != c.Notes.Number
	u.update(func(r *Report) { r.OldestMs = l.oldest() })
	u.maintainer.setListing(&ownListing{folder: folder, at: l.c.at, generations: l.own, unfinished: l.listing.Unfinished})
	return l.c, nil
}

func (u *Uploader) takePoints(ctx context.Context, c *clusterState, full bool, o *outcome) (err error) {
	s := u.session
	if len(s.writing) == 0 && len(c.State.Topics) == 0 { // a new cluster, perhaps created as the target of a restore
		o.complete = true
		return nil
	}
	if u.writer == nil {
		if u.writer, err = format.NewWriter(u.archive.Keys); err != nil {
			return err
		}
	}
	u.chooseGenerations(s, c, full)
	length, before := max(time.Second, min(u.cfg.Interval, maxRoundTime)), u.uploaded.Load()
	began := time.Now()
	until := began.Add(length)
	skipped := s.skipped()
	for i, g := range slices.Clone(s.writing) {
		if i < skipped {
			continue
		}
		if earliest := time.Now().Add(length / 4); until.Before(earliest) { // ensure that a full backup makes progress under any load
			until = earliest
		}
		p := &pointWriter{u: u, g: g, c: c, deadline: until, throttledUntil: began, timedOut: make(map[int32]bool), uploads: uploadQueue{u: u}}
		if err := p.take(ctx); err != nil {
			u.writer = nil // the writer holds an unfinished object
			return fmt.Errorf("store a point: %w", err)
		}
		g.purges.blockedFullCopy = i > skipped && p.deletedUnread && !p.unfinished
		until = until.Add(p.overhead)
		if g.firstComplete == 0 && p.unfinished {
			o.forecast = g.trend.update(g.remainder())
		}
		o.unfinished, o.copying = o.unfinished || p.unfinished, g.firstComplete == 0
		if o.deletedUnread = o.deletedUnread || p.deletedUnread; i == skipped {
			o.unstored, o.readErr = p.unstored, cmp.Or(p.readErr, c.logsErr)
		}
		if u.recordEnd(g) {
			o.point, o.complete, o.readErr, s.writing = g.last, true, nil, s.writing[i:]
		}
	}
	if u.uploaded.Load() != before { // a network share may have been unmounted meanwhile
		var gone bool
		if gone, err = u.lostObjects(ctx, s, false); gone {
			s.stale, o.point, o.complete, o.unfinished = true, format.Name{}, false, true
		}
	}
	return err
}

// recordEnd records a generation's end in the notes, and reports whether its last point is complete and undamaged.
func (u *Uploader) recordEnd(g *generation) (intact bool) {
	if !g.last.Complete {
		if g.lastComplete.Number == 0 && g.first.Number > 0 {
			u.notes.edit(g.last.Generation.Cluster, func(n *notes) { n.addEnd(branchEnd{u.cfg.Store, g.first.String()}) })
		}
		return false
	}
	if g.lastComplete.Number == 0 { // this is the first complete point, so have the maintainer verify it
		u.listingDue.Store(true)
	}
	u.notes.edit(g.last.Generation.Cluster, func(n *notes) {
		if intact = !n.damaged(g.last.Generation.ID); g.lastComplete.ID == g.last.ID {
			return
		}
		if g.lastComplete.Number > 0 {
			n.Ends = without(n.Ends, func(e branchEnd) bool { return e == branchEnd{u.cfg.Store, g.lastComplete.String()} })
		}
		n.addEnd(branchEnd{u.cfg.Store, g.last.String()})
	})
	g.lastComplete = g.last
	return intact
}
