package archive

import (
	"context"
	"errors"
	"time"

	"lockstep/internal/backup/format"
)

// Summary describes a generation.
type Summary struct {
	Cluster    string    `json:"cluster"`
	Generation int       `json:"generation"`
	Points     int       `json:"points"`
	Bytes      int64     `json:"bytes"`
	First      time.Time `json:"first,omitzero"` // of the complete points that have all their objects
	Last       time.Time `json:"last,omitzero"`
	Problems   []string  `json:"problems,omitempty"` // the first few
}

// Report describes a store.
type Report struct {
	Generations []Summary `json:"generations"`
	Foreign     []string  `json:"foreign,omitempty"`
	// Topic is set if one was asked for.
	Topic *History `json:"topic,omitempty"`
}

const maxProblems = 10

// Describe reports on a store by its listing alone. With a topic it reads the points of one cluster: see Listing.Of.
func (a *Archive) Describe(ctx context.Context, topic, cluster, own string) (*Report, error) {
	l, err := a.List(ctx, "")
	if err != nil {
		return nil, err
	}
	r := &Report{Generations: []Summary{}, Foreign: l.Foreign}
	for _, g := range l.Generations {
		r.Generations = append(r.Generations, g.summary(nil))
	}
	if topic == "" {
		return r, nil
	}
	generations, err := l.Of(cluster, own)
	if err == nil {
		r.Topic, err = a.History(ctx, generations, topic, time.Time{})
	}
	return r, err
}

// summary follows every branch. bad has the errors of objects that cannot be read, by their names.
func (g *Generation) summary(bad map[string]error) Summary {
	s := Summary{Cluster: g.Cluster, Generation: g.Number, Points: len(g.Points)}
	problem := func(err error) {
		if len(s.Problems) < maxProblems {
			s.Problems = append(s.Problems, err.Error())
		}
	}
	sound := map[uint64]bool{0: true} // it and all before it; false: it is there
	for _, p := range g.Points {
		s.Bytes += p.Size
		parent, there := sound[p.Parent]
		if !there && len(s.Problems) < maxProblems {
			if _, err := g.Chain(p); err != nil {
				problem(err)
			}
		}
		if sound[p.ID] = parent; len(bad) > 0 && bad[p.String()] != nil {
			problem(bad[p.String()])
			sound[p.ID] = false
		}
		if sound[p.ID] && p.Complete {
			if s.Last = p.Time(); s.First.IsZero() {
				s.First = s.Last
			}
		}
	}
	return s
}

// Verify reads every byte of a store, and checks every batch. It fails only if the store cannot be read.
func (a *Archive) Verify(ctx context.Context, progress func(done, total int64, what string)) (*Report, error) {
	l, err := a.List(ctx, "")
	if err != nil {
		return nil, err
	}
	var done, total int64
	for _, g := range l.Generations {
		total += g.summary(nil).Bytes
	}
	r := &Report{Generations: []Summary{}, Foreign: l.Foreign}
	for _, g := range l.Generations {
		bad := make(map[string]error)
		for f, err := range a.Frames(ctx, g.Points, func(*format.Object) func(uint64) bool { return func(uint64) bool { return true } }) {
			if of, ok := errors.AsType[*ObjectError](err); ok && Lasts(err) {
				bad[of.Name] = err
			} else if err != nil {
				return nil, err
			}
			done += f.Size
			progress(done, total, g.String())
		}
		if len(bad) > 0 { // the uploader may be deleting it, from its end
			if err := a.listAgain(ctx, g); err != nil {
				return nil, err
			}
		}
		if len(g.Points) > 0 {
			r.Generations = append(r.Generations, g.summary(bad))
		}
	}
	return r, nil
}
