package backup

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
)

// deletesAtOnce is how many objects are deleted at the same time.
const deletesAtOnce = 8

// session is what a node knows of the store while it is the uploader.
type session struct {
	folder string
	newest int // the highest number of a generation
	// writing has the newest generation last. While that has no complete point, the one before goes on.
	writing []*generation
}

// resume finds where the last uploader stopped.
func (u *Uploader) resume(ctx context.Context, folder string) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	l, err := u.archive.List(ctx, folder)
	if err != nil {
		return nil, err
	}
	s := &session{folder: folder}
	for i, g := range slices.Backward(l.Generations) {
		s.newest = max(s.newest, g.Number)
		first, complete := g.FirstComplete()
		if !complete && i < len(l.Generations)-1 {
			continue // it was given up
		}
		last, _ := g.Newest(time.Time{}, false)
		chain, err := g.Chain(last)
		var state *format.State
		if err == nil {
			state, err = u.archive.State(ctx, chain)
		}
		if archive.Lasts(err) {
			u.log.Warn("a generation of the backup cannot go on", "generation", g.String(), "error", err)
			break
		} else if err != nil {
			return nil, err
		}
		resumed := &generation{last: last.Name, progress: progress{state: state}, wrong: map[format.Place]wrongLog{}}
		if s.writing = slices.Insert(s.writing, 0, resumed); complete {
			resumed.complete = first.Number
			break
		}
	}
	return s, nil
}

// choose decides which generations get a capture.
func (u *Uploader) choose(s *session, c *capture, full bool) {
	broken := u.broken.Get()
	s.writing = slices.DeleteFunc(s.writing, func(g *generation) bool {
		why := c.contradicts(g.progress.state)
		if slices.Contains(broken, *g.last.Generation) {
			why = "the store has lost one of its objects"
		}
		if g.last.Number == 0 || why == "" {
			return false
		}
		u.log.Warn("a generation of the backup cannot go on", "generation", g.last.Generation.String(), "reason", why)
		return true
	})
	if n := len(s.writing); n > 0 {
		g := s.writing[n-1]
		old := c.at.Sub(time.UnixMilli(g.last.Generation.BeganMs)).Abs() > u.cfg.Keep
		switch {
		case g.complete == 0 && full:
			s.writing = s.writing[:n-1]
		case g.complete == 0, !full && !(old && g.last.Number > g.complete):
			return
		}
	}
	s.newest++
	g := &format.Generation{Cluster: s.folder, Number: s.newest, BeganMs: c.at.UnixMilli(), ID: format.NewID()}
	s.writing = append(s.writing, &generation{last: format.Name{Generation: g}, progress: progress{state: new(format.State)}, wrong: map[format.Place]wrongLog{}})
	u.log.Info("the backup begins a full copy", "generation", g.String())
}

// tidy deletes the generations that no point within backup.keep needs, and looks for lost objects.
func (u *Uploader) tidy(ctx context.Context, folder string) error {
	listing, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	written := u.written.Get() // before the listing, which must have them
	l, err := u.archive.List(listing, folder)
	if err != nil {
		return err
	}
	u.broken.Set(lost(l, written))
	spent, err := u.spent(listing, l)
	kept := l.Generations[len(spent):]
	oldest := int64(0)
	for _, g := range slices.Backward(kept) {
		if first, ok := g.FirstComplete(); ok {
			oldest = first.TimeMs
		}
	}
	u.update(func(r *Report) { r.OldestMs = oldest })
	for _, g := range spent {
		if err := u.delete(ctx, g); err != nil {
			return err
		}
		u.log.Info("deleted a generation of the backup", "generation", g.String(), "objects", len(g.Points))
	}
	return err
}

// lost returns the generations that lack an object which their last one needs.
func lost(l *archive.Listing, written []format.Name) (broken []format.Generation) {
	for _, name := range written {
		g, last, err := l.Find(name.String())
		if err == nil {
			_, err = g.Chain(last)
		}
		if err != nil {
			broken = append(broken, *name.Generation)
		}
	}
	return broken
}

// spent returns the oldest generations, as far as a newer one covers all of backup.keep and can be read.
func (u *Uploader) spent(ctx context.Context, l *archive.Listing) ([]*archive.Generation, error) {
	now, vouched := u.cluster.Now()
	if !vouched {
		return nil, nil
	}
	keep := u.longestKeep()
	limit := now.Add(-keep).UnixMilli()
	for i, g := range slices.Backward(l.Generations) {
		if first, ok := g.FirstComplete(); i == 0 || !ok || first.TimeMs >= limit {
			continue
		}
		last, _ := g.Newest(time.Time{}, true)
		chain, err := g.Chain(last)
		if err == nil {
			_, err = u.archive.State(ctx, chain)
		}
		if archive.Lasts(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		young := slices.IndexFunc(l.Generations[:i], func(g *archive.Generation) bool {
			return slices.ContainsFunc(g.Points, func(p archive.Point) bool { return p.TimeMs >= limit && p.TimeMs <= now.Add(keep).UnixMilli() })
		})
		if young >= 0 {
			i = young
		}
		return l.Generations[:i], nil
	}
	return nil, nil
}

// delete begins with the newest objects, so that what a crash leaves can still be restored.
func (u *Uploader) delete(ctx context.Context, g *archive.Generation) error {
	for points := g.Points; len(points) > 0; {
		n := max(0, len(points)-deletesAtOnce)
		step, cancel := context.WithTimeout(ctx, storeTimeout)
		var deletes errgroup.Group
		for _, p := range points[n:] {
			deletes.Go(func() error { return u.archive.Store.Delete(step, p.String()) })
		}
		err := deletes.Wait()
		if cancel(); err != nil {
			return err
		}
		points = points[:n]
	}
	return nil
}

// longestKeep is of all nodes, so that a wrong setting on one deletes nothing.
func (u *Uploader) longestKeep() time.Duration {
	keep := u.cfg.Keep
	for _, r := range u.cfg.Reports() {
		keep = max(keep, time.Duration(r.KeepMs)*time.Millisecond)
	}
	return keep
}
