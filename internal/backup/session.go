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

// session is what the uploader knows of the store between two listings. It goes stale on any failure, or if another node writes.
type session struct {
	folder        string
	listedAt      time.Time
	listingTime   time.Duration
	listedObjects int
	stale         bool
	highestNumber int // the highest number of any generation
	// activeGenerations get the new points, newest last. The previous one stays until the newest has a complete point.
	activeGenerations []*generation
	otherGenerations  []string // those with another recovery number, which older builds wrote to the same folder
	// lastListed is the newest object in the listing of a directory. It is empty for a bucket and for an empty listing.
	lastListed string
}

// storeScan builds a session from one listing of the folder.
type storeScan struct {
	u       *Uploader
	old     *session
	listing *archive.Listing
	c       *clusterState // read after the listing, so it covers all of the cluster's own objects
	// notesBefore are the notes from before the listing. Newer notes could name objects that the listing does not have.
	notesBefore notes
	generations []*archive.Generation // the listed generations that belong to this cluster
	// readErrs has the error for each generation whose first or last object cannot be read.
	readErrs map[uint64]error
	session
}

// resume finds the points to continue from. It returns a forkError if the folder is another cluster's.
func (s *storeScan) resume(ctx context.Context, full bool) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	for _, g := range s.listing.Generations {
		s.highestNumber = max(s.highestNumber, g.Number)
		if err := s.classify(ctx, g); err != nil {
			return err
		}
	}
	// Without notes, only the store's objects show whether the cluster has written to this folder since its recovery.
	if s.c.Notes.Number == 0 && s.c.State.Cluster.RecoveryNumber > 0 && s.notesBefore.Fork.Suffix == "" && len(s.generations) == len(s.readErrs) {
		return &forkError{"recovered", "the cluster was recovered"}
	}
	if err := s.checkDirectory(ctx, full); err != nil {
		return err
	}
	s.recordLostObjects()
	if err := s.resumeNewest(ctx); err != nil {
		return err
	}
	s.updateNotes()
	return nil
}

// classify adds g to generations, even if it is unreadable, or else to otherGenerations. It returns a forkError if a clone wrote g.
func (s *storeScan) classify(ctx context.Context, g *archive.Generation) error {
	n, _ := s.u.notes.read()
	var damage error
	for o, err := range s.u.archive.Headers(ctx, append(g.Tips(time.Time{}, false), g.Points[0])) {
		switch {
		case archive.IsPermanent(err):
			damage = err
		case err != nil:
			return err
		case n.isFromOtherCluster(o.WriterTag):
			return clonedError("another cluster has written " + o.Name.String())
		case o.Cluster != nil && o.Cluster.RecoveryNumber != s.c.State.Cluster.RecoveryNumber:
			s.otherGenerations = append(s.otherGenerations, g.String())
			return nil
		case o.ReadErr != nil:
			damage = o.ReadErr
		}
	}
	s.generations = append(s.generations, g)
	if damage != nil {
		s.readErrs[g.ID] = damage
	}
	return nil
}

// expectedObjects returns the objects that this store must have according to the notes.
func (s *storeScan) expectedObjects() (names []format.Name) {
	for _, e := range s.notesBefore.ExpectedObjects {
		if name, ok := format.ParseName(e.Point); ok && e.StoreID == s.u.cfg.StoreID {
			names = append(names, name)
		}
	}
	return names
}

// recordLostObjects records missing and unreadable objects as damage, unless they have expired.
func (s *storeScan) recordLostObjects() {
	limit := s.c.readAt.Add(-s.u.longestKeep()).UnixMilli()
	newest := int64(0)
	for _, g := range s.generations {
		if p, found := g.Newest(time.Time{}, true); found {
			newest = max(newest, p.TimeMs)
		}
	}
	expired := func(timeMs int64) bool { return timeMs < limit && timeMs < newest }
	for _, name := range s.expectedObjects() {
		if _, p, err := s.listing.Find(name.String()); (err != nil || p.Missing) && !expired(name.TimeMs) {
			s.u.recordDamage(name.Generation, s.c.readAt, &archive.ObjectError{Name: name.String(), Err: store.ErrNotFound})
		}
	}
	for _, g := range s.generations {
		if !expired(g.Points[len(g.Points)-1].TimeMs) {
			s.u.recordDamage(g.Generation, s.c.readAt, cmp.Or(g.CheckMissing(), s.readErrs[g.ID]))
		}
	}
}

// resumeNewest resumes the newest generation, and the newest one that has a complete point. A damaged generation is continued
// until it has a successor, because most topics can still be restored from it.
func (s *storeScan) resumeNewest(ctx context.Context) error {
	for i, g := range slices.Backward(s.generations) {
		first := slices.IndexFunc(g.Points, func(p archive.Point) bool { return p.Complete })
		if n, _ := s.u.notes.read(); first < 0 && (i < len(s.generations)-1 || n.isDamaged(g.ID)) {
			continue // an abandoned full copy
		}
		resumed, err := s.resumeGeneration(ctx, g)
		if archive.IsPermanent(err) {
			s.u.recordDamage(g.Generation, s.c.readAt, err)
		} else if err != nil {
			return err
		} else if why := s.c.whyNotAncestor(resumed.progress.state); why != "" {
			return clonedError(why)
		} else {
			s.activeGenerations = slices.Insert(s.activeGenerations, 0, resumed)
		}
		if first >= 0 {
			if err == nil {
				resumed.firstCompleteNumber = g.Points[first].Number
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
	resumed := &generation{firstPoint: chain[0].Name, mismatches: map[format.TP]hashMismatch{}}
	if p, found := g.Newest(time.Time{}, true); found {
		resumed.lastComplete = p.Name
	}
	for o, err := range s.u.archive.Headers(ctx, chain[len(chain)-1:]) {
		if err == nil {
			resumed.position = position{last: last.Name, unchangedPoints: o.UnchangedPoints}
			resumed.headerCopy, err = o.Copy(o.Name)
		}
		if err != nil {
			return nil, err
		}
	}
	if was, at := s.old.cachedPosition(last.Name); was != nil {
		resumed.progress = at.progress
		resumed.backlogEnds = was.backlogEnds
		resumed.mismatches = was.mismatches
		resumed.trend = was.trend
		resumed.purges = was.purges
		resumed.failedTopics = was.failedTopics
		return resumed, nil
	}
	resumed.progress.state, err = s.u.archive.State(ctx, chain)
	return resumed, err
}

// cachedPosition returns the cached generation and position of a point that this node wrote recently, or nil.
func (s *session) cachedPosition(name format.Name) (*generation, position) {
	for i := 0; s != nil && i < len(s.activeGenerations); i++ {
		for _, at := range append(slices.Clone(s.activeGenerations[i].recentPositions), s.activeGenerations[i].position) {
			if at.last.ID == name.ID && at.last.Number == name.Number {
				return s.activeGenerations[i], at
			}
		}
	}
	return nil, position{}
}

// updateNotes updates the notes to match the listing, after recordLostObjects has recorded the differences.
func (s *storeScan) updateNotes() {
	var expected []format.Name
	listed := make(map[uint64]bool)
	for _, g := range s.generations {
		listed[g.ID] = true
		tips := g.Tips(time.Time{}, true)
		if first := g.Points[0]; len(tips) == 0 && first.Number == 1 && !first.Missing {
			tips = append(tips, first)
		}
		for _, p := range tips {
			expected = append(expected, p.Name)
		}
	}
	slices.SortStableFunc(expected, func(a, b format.Name) int { return a.Time().Compare(b.Time()) })
	limit := s.c.readAt.Add(-s.u.longestKeep()).UnixMilli()
	s.u.notes.edit(s.folder, func(n *notes) {
		n.ExpectedObjects = without(n.ExpectedObjects, func(e expectedObject) bool {
			return e.StoreID == s.u.cfg.StoreID && slices.Contains(s.notesBefore.ExpectedObjects, e)
		})
		for _, name := range expected {
			n.addExpected(expectedObject{s.u.cfg.StoreID, name.String()})
		}
		n.RecoveryNumber = s.c.State.Cluster.RecoveryNumber
		n.Damage = slices.Clone(n.Damage)
		for _, name := range s.expectedObjects() {
			if i := slices.IndexFunc(n.Damage, func(d damage) bool { return d.GenerationID == name.Generation.ID }); i >= 0 {
				n.Damage[i].LastCompleteMs = max(n.Damage[i].LastCompleteMs, name.TimeMs)
			}
		}
		n.Damage = without(n.Damage, func(d damage) bool { return !listed[d.GenerationID] && max(d.AtMs, d.LastCompleteMs) < limit })
		if !listed[n.LastVerification.GenerationID] || n.LastVerification.StoreID != s.u.cfg.StoreID {
			n.LastVerification = verification{}
		}
	})
}

// oldestPointMs returns the time of the first complete point that is not known to be damaged, 0 if there is none.
func (s *storeScan) oldestPointMs() int64 {
	n, _ := s.u.notes.read()
	for _, g := range s.generations {
		if first, ok := g.FirstComplete(); ok && !n.isDamaged(g.ID) {
			return first.TimeMs
		}
	}
	return 0
}
