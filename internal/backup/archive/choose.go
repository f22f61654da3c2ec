package archive

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// ForTopic returns the chain of the last point from which a topic can be restored, and the topic's id there.
func (a *Archive) ForTopic(ctx context.Context, generations []*Generation, name string, at time.Time) ([]Point, uint64, error) {
	h, err := a.History(ctx, generations, name, at)
	if err != nil {
		return nil, 0, err
	}
	lives := slices.DeleteFunc(slices.Clone(h.Lives), func(l *Life) bool { return l.Points == 0 })
	switch {
	case len(lives) == 0 && h.damage != nil:
		return nil, 0, fmt.Errorf("%w; lockstep backup verify says which points are left", h.damage)
	case len(lives) == 0 && len(h.Lives) > 0:
		return nil, 0, fmt.Errorf("no point%s has all partitions of topic %q: lockstep backup list --topic shows its points", until(at), name)
	case len(lives) == 0:
		return nil, 0, fmt.Errorf("no point%s has a topic %q; %s", until(at), name, extent(generations))
	case len(h.Lives) > 1 && at.IsZero(): // a client may have created an empty one after the deletion
		var all []string
		for _, l := range lives {
			all = append(all, fmt.Sprintf("--at %s for the one since %s", Stamp(l.Last), Stamp(l.First)))
		}
		return nil, 0, fmt.Errorf("%d topics have had the name %q: pass %s", len(h.Lives), name, strings.Join(all, ", or "))
	}
	l := lives[len(lives)-1]
	if h.damagedAt.After(l.Last) {
		return nil, 0, fmt.Errorf("%w; later points cannot be restored, so pass --at %s for the last one before it", h.damage, Stamp(l.Last))
	}
	chain, err := l.generation.Chain(l.last)
	return chain, l.Topic, err
}

// ForAll returns the chain of the last point, which is complete if that is demanded.
func ForAll(generations []*Generation, at time.Time, complete bool) ([]Point, error) {
	var last Point
	var of *Generation
	for _, g := range generations {
		// While a full copy is made, the generation before it has more. Afterwards that one has ended.
		_, done := g.Newest(at, true)
		if p, found := g.Newest(at, complete); found && (of == nil || done && at.IsZero() || p.TimeMs > last.TimeMs || p.TimeMs == last.TimeMs && p.Complete) {
			last, of = p, g
		}
	}
	if of == nil {
		return nil, fmt.Errorf("there is no complete point%s; %s", until(at), extent(generations))
	}
	chain, err := of.Chain(last)
	if err != nil {
		return nil, fmt.Errorf("%w; lockstep backup verify says which points are left, and --at takes one", err)
	}
	return chain, nil
}

func until(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return " up to " + Stamp(at)
}

func extent(generations []*Generation) string {
	for _, g := range generations {
		if first, ok := g.FirstComplete(); ok {
			return "the backup goes back to " + Stamp(first.Time())
		}
	}
	return "the first full copy is not finished, and restore --all --incomplete takes the topics that it has"
}
