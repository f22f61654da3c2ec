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

// Summary describes a generation: a full backup and its increments, the points. A point is complete if it has
// every partition up to its log end.
type Summary struct {
	Cluster    string    `json:"cluster"`
	Generation int       `json:"generation"`
	Points     int       `json:"points"`
	Bytes      int64     `json:"bytes"`
	First      time.Time `json:"first,omitzero"` // First and Last bound the complete, undamaged points
	Last       time.Time `json:"last,omitzero"`
	Branch     string    `json:"branch,omitempty"`   // the id of the point at Last, for --branch
	Problems   []string  `json:"problems,omitempty"` // the first few

	newest time.Time // of the newest complete point, readable or not
}

// Report describes a store.
type Report struct {
	Generations []Summary `json:"generations"`
	Foreign     []string  `json:"foreign,omitempty"` // a sample of the objects that are not restore points
	Warnings    []string  `json:"warnings,omitempty"`
	// Topic is set if the caller asked for a topic's history.
	Topic *History `json:"topic,omitempty"`
}

const maxProblems = 10

// Describe reports on a store from its listing and the last point of each branch. If topic is set, it adds that topic's history
// in the cluster that Listing.Of selects with cluster and own.
func (a *Archive) Describe(ctx context.Context, topic, cluster, own string) (*Report, error) {
	l, r, err := a.report(ctx)
	if err != nil {
		return nil, err
	}
	for _, g := range l.Generations {
		r.Generations = append(r.Generations, g.summary(nil))
	}
	if topic == "" {
		return r, nil
	}
	generations, err := l.Of(cluster, own)
	if err != nil {
		return nil, a.explainEmpty(ctx, err)
	}
	r.Topic, err = a.History(ctx, generations, topic, time.Time{}, false)
	return r, err
}

// report lists the store, and starts a Report with the warnings.
func (a *Archive) report(ctx context.Context) (*Listing, *Report, error) {
	l, err := a.List(ctx, "")
	if err != nil {
		return nil, nil, err
	}
	r := &Report{Generations: []Summary{}, Foreign: l.Foreign, Warnings: a.inspect(ctx)}
	for _, folder := range l.Clusters() {
		generations, _ := l.Of(folder, "") // the folder is from this listing
		_, err := a.checkSingleHistory(ctx, generations, time.Time{})
		if diverged, ok := errors.AsType[*DivergedError](err); ok {
			r.Warnings = append(r.Warnings, diverged.Error())
		} else if err != nil {
			return nil, nil, err
		}
	}
	return l, r, nil
}

func (a *Archive) inspect(ctx context.Context) (warnings []string) {
	for _, w := range store.Inspect(ctx, a.Store) {
		warnings = append(warnings, "the backup "+w)
	}
	return warnings
}

// explainEmpty adds the bucket's warnings to ErrEmpty, because delete markers may hide the backup.
func (a *Archive) explainEmpty(ctx context.Context, err error) error {
	if !errors.Is(err, ErrEmpty) {
		return err
	}
	if warnings := a.inspect(ctx); len(warnings) > 0 {
		return fmt.Errorf("%w; %s", err, strings.Join(warnings, "; "))
	}
	return err
}

// summary describes all branches of the generation. bad has the errors of unreadable objects, by id.
func (g *Generation) summary(bad map[uint64]error) Summary {
	s := Summary{Cluster: g.Cluster, Generation: g.Number}
	problem := func(err error) {
		if len(s.Problems) < maxProblems {
			s.Problems = append(s.Problems, err.Error())
		}
	}
	intact := map[uint64]bool{0: true} // by id: whether the point and all before it can be read
	for _, p := range g.Points {
		parent, known := intact[p.Parent]
		if !known {
			problem(&ObjectError{parentPattern(p), store.ErrNotFound})
		}
		if intact[p.ID] = parent && !p.Missing && bad[p.ID] == nil; p.Missing {
			problem(&ObjectError{p.String(), store.ErrNotFound})
			continue
		} else if bad[p.ID] != nil {
			problem(bad[p.ID])
		}
		s.Points, s.Bytes = s.Points+1, s.Bytes+p.Size
		if intact[p.ID] && p.Complete && s.First.IsZero() {
			s.First = p.Time()
		}
	}
	if p, found := g.Newest(time.Time{}, true); found {
		s.newest = p.Time()
	}
	left := &Generation{untilMs: g.untilMs, Points: slices.DeleteFunc(slices.Clone(g.Points), func(p Point) bool { return !intact[p.ID] })}
	if p, found := left.Newest(time.Time{}, true); found {
		s.Last, s.Branch = p.Time(), Branch(p.Name)
	}
	return s
}

// Verify reads every byte of a store, or of one cluster's folder, and checks every batch. It fails only if the
// store cannot be read.
func (a *Archive) Verify(ctx context.Context, cluster string, progress func(done, total int64, what string)) (*Report, error) {
	l, r, err := a.report(ctx)
	if err == nil && cluster != "" {
		l.Generations, err = l.Of(cluster, "")
	}
	if err != nil {
		return nil, err
	}
	var done, total int64
	for _, g := range l.Generations {
		total += g.summary(nil).Bytes
	}
	for _, g := range l.Generations {
		bad := make(map[uint64]error)
		for c, err := range a.Check(ctx, g.Points) {
			if err != nil {
				return nil, err
			} else if c.Damage != nil {
				bad[c.Point.ID] = c.Damage
			}
			done += c.Point.Size
			progress(done, total, g.String())
		}
		if len(bad) > 0 { // the uploader may be deleting the generation, newest first
			if g, err = a.withoutDeleted(ctx, g); err != nil {
				return nil, err
			}
		}
		if len(g.Points) > 0 {
			r.Generations = append(r.Generations, g.summary(bad))
		}
	}
	return r, nil
}

// withoutDeleted lists a generation again, to drop the objects that were deleted meanwhile.
func (a *Archive) withoutDeleted(ctx context.Context, g *Generation) (*Generation, error) {
	l, err := a.List(ctx, g.String())
	left := &Generation{Generation: g.Generation, untilMs: g.untilMs}
	if err == nil && len(l.Generations) > 0 {
		last := g.Points[len(g.Points)-1].Number
		left.Points = slices.DeleteFunc(l.Generations[0].Points, func(p Point) bool { return p.Number > last })
	}
	return left, err
}

// Verdict returns an error unless the newest complete point of each cluster is intact and no older than maxAge (0: any age).
// Damage that affects only older points adds a warning.
func (r *Report) Verdict(now time.Time, maxAge time.Duration) error {
	var clusters []Summary // for each cluster, the generation with the newest complete point
	for _, g := range r.Generations {
		switch n := len(clusters) - 1; {
		case n < 0 || clusters[n].Cluster != g.Cluster:
			clusters = append(clusters, g)
		case !g.newest.Before(clusters[n].newest):
			clusters[n] = g
		}
	}
	if len(clusters) == 0 {
		return ErrEmpty
	}
	var errs []error
	for _, g := range clusters {
		if err := g.verdict(now, maxAge); err != nil && len(clusters) > 1 {
			errs = append(errs, fmt.Errorf("in the backup of %s, %w; --cluster checks only one", g.Cluster, err))
		} else if err != nil {
			return err
		}
	}
	if errs == nil && slices.ContainsFunc(r.Generations, func(g Summary) bool { return len(g.Problems) > 0 }) {
		r.Warnings = append(r.Warnings, "the newest complete point is intact, but older points need objects that cannot be read; they expire with backup.keep")
	}
	return errors.Join(errs...)
}

func (s Summary) verdict(now time.Time, maxAge time.Duration) error {
	switch age := now.Sub(s.newest); {
	case s.newest.IsZero():
		return errors.New("the store has no complete point: check backup.to, and see lockstep status")
	case !s.Last.Equal(s.newest):
		return errors.New("the newest complete point needs objects that cannot be read: unless the key is wrong, run lockstep backup now --full")
	case maxAge > 0 && age < -time.Hour:
		return fmt.Errorf("the newest complete point is from %s, which is in the future, so its age is unknown: "+
			"check the clocks", FormatTime(s.newest))
	case maxAge > 0 && age > maxAge:
		return fmt.Errorf("the newest complete point is from %s, and so older than --max-age %s: see lockstep status, or pass --max-age "+
			"0 if the cluster is gone", FormatTime(s.newest), maxAge)
	}
	return nil
}
