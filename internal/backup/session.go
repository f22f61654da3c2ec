package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/store"
)

// session caches the store's generations. It goes stale when anything fails, another node writes, or a new listing is due.
type session struct {
	folder      string
	listedAt    time.Time
	listingTime time.Duration
	objects     int // in the listing
	stale       bool
	newest      int // the highest generation number
	// writing are the generations that get new points, newest last. The previous one stays until the newest has a complete point.
	writing []*generation
	others  []string // generations from the other side of a lockstep recover, which older builds wrote to the same folder
	// lastListed is the newest object in the listing of a directory. It is empty for a bucket and for an empty listing.
	lastListed string
}

// storeScan builds a session from one listing of the folder.
type storeScan struct {
	u       *Uploader
	old     *session
	listing *archive.Listing
	c       *clusterState // read after the listing, so it covers all of the cluster's own objects
	// noted is the catalog's notes from before the listing. Newer notes could name objects that the listing does not have.
	noted notes
	own   []*archive.Generation
	// unreadable has the error for each generation whose first or last object cannot be read.
	unreadable map[uint64]error
	session
}

// resume finds the points to continue from. It returns a forkError if the folder is another cluster's.
func (s *storeScan) resume(ctx context.Context, full bool) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	for _, g := range s.listing.Generations {
		s.newest = max(s.newest, g.Number)
		if err := s.classify(ctx, g); err != nil {
			return err
		}
	}
	// Without notes, only the store's objects show whether the cluster has written to this folder since its recovery.
	if s.c.Notes.Number == 0 && s.c.State.Cluster.Recovery > 0 && s.noted.Fork.Suffix == "" && len(s.own) == len(s.unreadable) {
		return &forkError{"recovered", "the cluster was recovered"}
	}
	if err := s.checkDirectory(ctx, full); err != nil {
		return err
	}
	s.findGaps()
	if err := s.resumeNewest(ctx); err != nil {
		return err
	}
	s.updateNotes()
	return nil
}

// classify adds g to own or others, or returns a forkError if a clone wrote it. An unreadable generation counts as own.
func (s *storeScan) classify(ctx context.Context, g *archive.Generation) error {
	n, _ := s.u.notes.read()
	var damage error
	for o, err := range s.u.archive.Objects(ctx, append(g.Tips(time.Time{}, false), g.Points[0])) {
		switch {
		case archive.IsPermanent(err):
			damage = err
		case err != nil:
			return err
		case n.isForeign(o.WriterTag):
			return clonedError("another cluster has written " + o.Name.String())
		case o.Cluster != nil && o.Cluster.Recovery != s.c.State.Cluster.Recovery:
			s.others = append(s.others, g.String())
			return nil
		case o.Lost != nil:
			damage = o.Lost
		}
	}
	if s.own = append(s.own, g); damage != nil {
		s.unreadable[g.ID] = damage
	}
	return nil
}

// ends returns the points that the notes expect in this store.
func (s *storeScan) ends() (names []format.Name) {
	for _, e := range s.noted.Ends {
		if name, ok := format.ParseName(e.Point); ok && e.Store == s.u.cfg.Store {
			names = append(names, name)
		}
	}
	return names
}

// findGaps records missing and unreadable objects as damage, unless they have expired.
func (s *storeScan) findGaps() {
	limit, newest := s.c.at.Add(-s.u.longestKeep()).UnixMilli(), int64(0)
	for _, g := range s.own {
		if p, found := g.Newest(time.Time{}, true); found {
			newest = max(newest, p.TimeMs)
		}
	}
	expired := func(timeMs int64) bool { return timeMs < limit && timeMs < newest }
	for _, name := range s.ends() {
		if _, p, err := s.listing.Find(name.String()); (err != nil || p.Missing) && !expired(name.TimeMs) {
			s.u.recordDamage(name.Generation, s.c.at, &archive.ObjectError{Name: name.String(), Err: store.ErrNotFound})
		}
	}
	for _, g := range s.own {
		if !expired(g.Points[len(g.Points)-1].TimeMs) {
			s.u.recordDamage(g.Generation, s.c.at, cmp.Or(g.CheckMissing(), s.unreadable[g.ID]))
		}
	}
}

// resumeNewest resumes the newest generation, and the newest one that has a complete point. A damaged generation is continued
// until it has a successor, because most topics can still be restored from it.
func (s *storeScan) resumeNewest(ctx context.Context) error {
	for i, g := range slices.Backward(s.own) {
		first := slices.IndexFunc(g.Points, func(p archive.Point) bool { return p.Complete })
		if n, _ := s.u.notes.read(); first < 0 && (i < len(s.own)-1 || n.damaged(g.ID)) {
			continue // an abandoned full backup
		}
		resumed, err := s.resumeGeneration(ctx, g)
		if archive.IsPermanent(err) {
			s.u.recordDamage(g.Generation, s.c.at, err)
		} else if err != nil {
			return err
		} else if why := s.c.whyNotAncestor(resumed.progress.state); why != "" {
			return clonedError(why)
		} else {
			s.writing = slices.Insert(s.writing, 0, resumed)
		}
		if first >= 0 {
			if err == nil {
				resumed.firstComplete = g.Points[first].Number
			}
			break
		}
	}
	return nil
}

// resumeGeneration resumes a generation from its last stored point. It reuses cached state only if that belongs to the same point.
func (s *storeScan) resumeGeneration(ctx context.Context, g *archive.Generation) (*generation, error) {
	last, found := g.Newest(time.Time{}, false)
	if !found { // all its points were dated by a wrong clock
		last = g.Points[len(g.Points)-1]
	}
	chain, err := g.Chain(last)
	if err != nil {
		return nil, err
	}
	resumed := &generation{first: chain[0].Name, mismatches: map[format.TP]hashMismatch{}}
	if p, found := g.Newest(time.Time{}, true); found {
		resumed.lastComplete = p.Name
	}
	for o, err := range s.u.archive.Objects(ctx, chain[len(chain)-1:]) {
		if err == nil {
			resumed.position = position{last: last.Name, unchanged: o.Unchanged}
			resumed.headerCopy, err = o.Copy(o.Name)
		}
		if err != nil {
			return nil, err
		}
	}
	if was, at := s.old.cachedPosition(last.Name); was != nil {
		resumed.progress, resumed.backlog, resumed.mismatches = at.progress, was.backlog, was.mismatches
		resumed.trend, resumed.purges, resumed.unreadTopics = was.trend, was.purges, was.unreadTopics
		return resumed, nil
	}
	resumed.progress.state, err = s.u.archive.State(ctx, chain)
	return resumed, err
}

// cachedPosition returns the cached generation and position of a point that this node wrote recently, or nil.
func (s *session) cachedPosition(name format.Name) (*generation, position) {
	for i := 0; s != nil && i < len(s.writing); i++ {
		for _, at := range append(slices.Clone(s.writing[i].recent), s.writing[i].position) {
			if at.last.ID == name.ID && at.last.Number == name.Number {
				return s.writing[i], at
			}
		}
	}
	return nil, position{}
}

// updateNotes updates the notes to match the listing, after findGaps has recorded the differences.
func (s *storeScan) updateNotes() {
	var ends []format.Name
	listed := make(map[uint64]bool)
	for _, g := range s.own {
		listed[g.ID] = true
		tips := g.Tips(time.Time{}, true)
		if first := g.Points[0]; len(tips) == 0 && first.Number == 1 && !first.Missing {
			tips = append(tips, first)
		}
		for _, p := range tips {
			ends = append(ends, p.Name)
		}
	}
	slices.SortStableFunc(ends, func(a, b format.Name) int { return a.Time().Compare(b.Time()) })
	limit := s.c.at.Add(-s.u.longestKeep()).UnixMilli()
	s.u.notes.edit(s.folder, func(n *notes) {
		n.Ends = without(n.Ends, func(e branchEnd) bool { return e.Store == s.u.cfg.Store && slices.Contains(s.noted.Ends, e) })
		for _, name := range ends {
			n.addEnd(branchEnd{s.u.cfg.Store, name.String()})
		}
		n.Recovery = s.c.State.Cluster.Recovery
		n.Damage = slices.Clone(n.Damage)
		for _, name := range s.ends() {
			if i := slices.IndexFunc(n.Damage, func(d damage) bool { return d.Generation == name.Generation.ID }); i >= 0 {
				n.Damage[i].LastMs = max(n.Damage[i].LastMs, name.TimeMs)
			}
		}
		n.Damage = without(n.Damage, func(d damage) bool { return !listed[d.Generation] && max(d.AtMs, d.LastMs) < limit })
		if !listed[n.Verified.Generation] || n.Verified.Store != s.u.cfg.Store {
			n.Verified = verification{}
		}
	})
}

// oldest returns the time of the first complete point that is not known to be damaged, 0 if there is none.
func (s *storeScan) oldest() int64 {
	n, _ := s.u.notes.read()
	for _, g := range s.own {
		if first, ok := g.FirstComplete(); ok && !n.damaged(g.ID) {
			return first.TimeMs
		}
	}
	return 0
}
