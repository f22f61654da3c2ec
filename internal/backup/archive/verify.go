package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/internal/backup/store"
)

// Summary describes a generation: a full copy and the points that follow it. Both are stored as points, and Points counts them
// all. A point is complete if the backup has every partition up to its log end offset.
type Summary struct {
	Cluster    string    `json:"cluster"`
	Generation int       `json:"generation"`
	Points     int       `json:"points"`
	Bytes      int64     `json:"bytes"`
	First      time.Time `json:"first,omitzero"` // First and Last bound the complete, undamaged points
	Last       time.Time `json:"last,omitzero"`
	Branch     string    `json:"branch,omitempty"`   // the id of the point at Last, for --branch
	Problems   []string  `json:"problems,omitempty"` // the first few read errors

	newestCompleteAt time.Time // unlike Last, it also counts points that cannot be read
}

// Report describes a store.
type Report struct {
	Generations    []Summary `json:"generations"`
	UnknownObjects []string  `json:"foreign,omitempty"` // a sample of the objects that are not restore points
	Warnings       []string  `json:"warnings,omitempty"`
	// Topic is set if the caller asked for a topic's history.
	Topic *History `json:"topic,omitempty"`
}

const maxProblems = 10

// Describe reports on a store from its listing and the last point of each branch. If topic is set, it adds that topic's history
// in one cluster; see Listing.GenerationsOf for cluster and defaultFolder.
func (a *Archive) Describe(ctx context.Context, topic, cluster, defaultFolder string) (*Report, error) {
	l, r, err := a.beginReport(ctx)
	if err != nil {
		return nil, err
	}
	for _, g := range l.Generations {
		r.Generations = append(r.Generations, g.summary(nil))
	}
	if topic == "" {
		return r, nil
	}
	generations, err := l.GenerationsOf(cluster, defaultFolder)
	if err != nil {
		return nil, a.explainEmpty(ctx, err)
	}
	r.Topic, err = a.History(ctx, generations, topic, time.Time{}, false)
	return r, err
}

// beginReport lists the store, and returns a Report that has only the warnings and the unknown objects.
func (a *Archive) beginReport(ctx context.Context) (*Listing, *Report, error) {
	l, err := a.List(ctx, "")
	if err != nil {
		return nil, nil, err
	}
	r := &Report{Generations: []Summary{}, UnknownObjects: l.UnknownObjects, Warnings: a.bucketWarnings(ctx)}
	for _, folder := range l.ClusterFolders() {
		generations, _ := l.GenerationsOf(folder, "") // the folder is from this listing
		_, err := a.checkSingleHistory(ctx, generations, time.Time{})
		if diverged, ok := errors.AsType[*DivergedError](err); ok {
			r.Warnings = append(r.Warnings, diverged.Error())
		} else if err != nil {
			return nil, nil, err
		}
	}
	return l, r, nil
}

func (a *Archive) bucketWarnings(ctx context.Context) (warnings []string) {
	for _, c := range store.Concerns(ctx, a.Store) {
		warnings = append(warnings, "the backup "+c.String())
	}
	return warnings
}

// explainEmpty adds the bucket's warnings to ErrEmpty, because delete markers may hide the backup.
func (a *Archive) explainEmpty(ctx context.Context, err error) error {
	if !errors.Is(err, ErrEmpty) {
		return err
	}
	if warnings := a.bucketWarnings(ctx); len(warnings) > 0 {
		return fmt.Errorf("%w; %s", err, strings.Join(warnings, "; "))
	}
	return err
}

// summary describes all branches of the generation. readErrs has the errors of unreadable objects, by id.
func (g *Generation) summary(readErrs map[uint64]error) Summary {
	s := Summary{Cluster: g.ClusterFolder, Generation: g.Number}
	problem := func(err error) {
		if len(s.Problems) < maxProblems {
			s.Problems = append(s.Problems, err.Error())
		}
	}
	intact := map[uint64]bool{0: true} // by id: whether the point and all before it can be read
	for _, p := range g.Points {
		parentIntact, parentListed := intact[p.ParentID]
		if !parentListed {
			problem(&ObjectError{parentPattern(p), store.ErrNotFound})
		}
		intact[p.ID] = parentIntact && !p.Missing && readErrs[p.ID] == nil
		if p.Missing {
			problem(&ObjectError{p.String(), store.ErrNotFound})
			continue
		} else if readErrs[p.ID] != nil {
			problem(readErrs[p.ID])
		}
		s.Points++
		s.Bytes += p.Size
		if intact[p.ID] && p.Complete && s.First.IsZero() {
			s.First = p.Time()
		}
	}
	if p, found := g.Newest(time.Time{}, true); found {
		s.newestCompleteAt = p.Time()
	}
	intactPart := &Generation{validUntilMs: g.validUntilMs, Points: slices.DeleteFunc(slices.Clone(g.Points), func(p Point) bool { return !intact[p.ID] })}
	if p, found := intactPart.Newest(time.Time{}, true); found {
		s.Last = p.Time()
		s.Branch = Branch(p.Name)
	}
	return s
}

// Verify reads every byte of a store, or of one cluster's folder, and checks every batch. It fails only if the
// store cannot be read.
func (a *Archive) Verify(ctx context.Context, cluster string, progress func(done, total int64, what string)) (*Report, error) {
	l, r, err := a.beginReport(ctx)
	if err == nil && cluster != "" {
		l.Generations, err = l.GenerationsOf(cluster, "")
	}
	if err != nil {
		return nil, err
	}
	var done, total int64
	for _, g := range l.Generations {
		total += g.summary(nil).Bytes
	}
	for _, g := range l.Generations {
		readErrs := make(map[uint64]error)
		for c, err := range a.Check(ctx, g.Points) {
			if err != nil {
				return nil, err
			} else if c.Damage != nil {
				readErrs[c.Point.ID] = c.Damage
			}
			done += c.Point.Size
			progress(done, total, g.String())
		}
		if len(readErrs) > 0 { // an object that the uploader has deleted since the listing, as expired, is not damage
			if g, err = a.withoutDeleted(ctx, g); err != nil {
				return nil, err
			}
		}
		if len(g.Points) > 0 {
			r.Generations = append(r.Generations, g.summary(readErrs))
		}
	}
	return r, nil
}

// withoutDeleted lists a generation again, to drop the objects that were deleted meanwhile.
func (a *Archive) withoutDeleted(ctx context.Context, g *Generation) (*Generation, error) {
	l, err := a.List(ctx, g.String())
	remaining := &Generation{Generation: g.Generation, validUntilMs: g.validUntilMs}
	if err == nil && len(l.Generations) > 0 {
		last := g.Points[len(g.Points)-1].Number
		remaining.Points = slices.DeleteFunc(l.Generations[0].Points, func(p Point) bool { return p.Number > last })
	}
	return remaining, err
}

// Evaluate returns an error unless the newest complete point of each cluster is intact and no older than maxAge (0: any age). If
// damage affects only older points, it adds a warning to r.Warnings.
func (r *Report) Evaluate(now time.Time, maxAge time.Duration) error {
	var clusters []Summary // for each cluster, the generation with the newest complete point
	for _, g := range r.Generations {
		switch n := len(clusters) - 1; {
		case n < 0 || clusters[n].Cluster != g.Cluster:
			clusters = append(clusters, g)
		case !g.newestCompleteAt.Before(clusters[n].newestCompleteAt):
			clusters[n] = g
		}
	}
	if len(clusters) == 0 {
		return ErrEmpty
	}
	var errs []error
	for _, g := range clusters {
		if err := g.checkNewestPoint(now, maxAge); err != nil && len(clusters) > 1 {
			errs = append(errs, fmt.Errorf("in the backup of %s, %w; to check only one cluster's backup, pass --cluster", g.Cluster, err))
		} else if err != nil {
			return err
		}
	}
	if errs == nil && slices.ContainsFunc(r.Generations, func(g Summary) bool { return len(g.Problems) > 0 }) {
		r.Warnings = append(r.Warnings, "the newest complete point is intact, but older points need objects that cannot be read; they expire with backup.keep")
	}
	return errors.Join(errs...)
}

func (s Summary) checkNewestPoint(now time.Time, maxAge time.Duration) error {
	switch age := now.Sub(s.newestCompleteAt); {
	case s.newestCompleteAt.IsZero():
		return errors.New("the store has no complete point: check backup.to, and see lockstep status")
	case !s.Last.Equal(s.newestCompleteAt):
		return errors.New("the newest complete point needs objects that cannot be read: check that backup.key_file has the key that " +
			"encrypted them; if it does, begin a new full copy with lockstep backup now --full")
	case maxAge > 0 && age < -time.Hour:
		return fmt.Errorf("the newest complete point is from %s, which is in the future, so its age is unknown: "+
			"check the clocks", FormatTime(s.newestCompleteAt))
	case maxAge > 0 && age > maxAge:
		return fmt.Errorf("the newest complete point is from %s, and so older than --max-age %s: see lockstep status, or pass --max-age "+
			"0 if the cluster is gone", FormatTime(s.newestCompleteAt), maxAge)
	}
	return nil
}
