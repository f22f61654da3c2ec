package archive

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/backup/format"
	"lockstep/internal/backup/store"
)

// Generation is a full backup and its increments: points, sorted by number, then time. Each point names its parent. Two
// concurrent uploaders leave two valid branches.
type Generation struct {
	*format.Generation
	Points []Point

	untilMs int64 // if not 0, points after this time were dated by a wrong clock, and are ignored
}

func (g *Generation) sort() {
	slices.SortFunc(g.Points, func(a, b Point) int { return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.TimeMs, b.TimeMs)) })
}

// link sets each point's child. Points must not be reordered afterwards.
func (g *Generation) link() {
	children := make(map[uint64]*Point)
	for i := len(g.Points) - 1; i >= 0; i-- {
		p := &g.Points[i]
		p.child = children[p.ID]
		delete(children, p.ID)
		if !p.Missing {
			children[p.Parent] = p
		}
	}
}

// orphans returns the points whose parent is not there.
func (g *Generation) orphans() (all []Point) {
	there := map[uint64]bool{0: true}
	for _, p := range g.Points {
		if there[p.ID] = true; !there[p.Parent] {
			all = append(all, p)
		}
	}
	return all
}

func (g *Generation) hasGap() bool { return len(g.orphans()) > 0 }

// dropUnfinished removes and returns the objects that follow an upload which may never have finished. A missing object was
// certainly stored, and then lost, if a complete point follows it, or more objects than are ever uploaded concurrently.
func (g *Generation) dropUnfinished() (dropped []Point) {
	missing := map[uint64]int64{0: 0} // by point id: the number of its last missing ancestor, or 0
	certain := int64(0)               // missing objects up to this number were stored, then lost
	for _, p := range g.Points {
		gap, there := missing[p.Parent]
		if !there {
			gap = p.Number - 1
		}
		if missing[p.ID] = gap; gap > 0 && (p.Complete || p.Number-gap >= format.InFlight) {
			certain = max(certain, gap)
		}
	}
	g.Points = slices.DeleteFunc(g.Points, func(p Point) bool {
		if missing[p.ID] > certain {
			dropped = append(dropped, p)
		}
		return missing[p.ID] > certain
	})
	return dropped
}

// Tips returns each branch's last point up to the time at (zero: any time), and with complete its last complete point. Within a
// branch, numbers decide the order, so that a clock that was wrong for a while hides no later point.
func (g *Generation) Tips(at time.Time, complete bool) (tips []Point) {
	passed := make(map[uint64]bool) // ancestors of a tip
	for _, p := range slices.Backward(g.Points) {
		counts := (p.Complete || !complete) && (at.IsZero() || p.TimeMs <= at.UnixMilli()) && (g.untilMs == 0 || p.TimeMs <= g.untilMs)
		if counts && !passed[p.ID] {
			tips = append(tips, p)
		}
		if counts || passed[p.ID] {
			passed[p.Parent] = true
		}
		delete(passed, p.ID)
	}
	return tips
}

// Newest returns the latest of the Tips.
func (g *Generation) Newest(at time.Time, complete bool) (newest Point, found bool) {
	tips := g.Tips(at, complete)
	if len(tips) == 0 {
		return Point{}, false
	}
	return slices.MaxFunc(tips, func(a, b Point) int { return cmp.Compare(a.TimeMs, b.TimeMs) }), true
}

// Chain returns the objects that a point needs, from the first to itself. Some may be Missing.
func (g *Generation) Chain(last Point) ([]Point, error) {
	return g.chain(last, func(string) bool { return false })
}

// chain is Chain, but skips an absent parent if accepted returns true for it, and continues with the nearest earlier point.
func (g *Generation) chain(last Point, accepted func(name string) bool) ([]Point, error) {
	chain, rest := []Point{last}, g.Points
	for at := last; at.Number > 1; chain = append(chain, at) {
		for len(rest) > 0 && rest[len(rest)-1].Number >= at.Number {
			rest = rest[:len(rest)-1]
		}
		i := len(rest) - 1
		for i >= 0 && rest[i].Number == at.Number-1 && rest[i].ID != at.Parent {
			i--
		}
		if i < 0 || rest[i].Number != at.Number-1 {
			if !accepted(parentOf(at)) {
				return nil, &ObjectError{parentOf(at), store.ErrNotFound}
			} else if i < 0 {
				break
			}
		}
		at = rest[i]
	}
	slices.Reverse(chain)
	return chain, nil
}

// parentOf returns a glob for the name of a point's parent, whose time is unknown.
func parentOf(p Point) string {
	return fmt.Sprintf("%s/%010d-*-%012x-*", p.Generation, p.Number-1, p.Parent)
}

// Intact is Chain, but fails if an object is Missing.
func (g *Generation) Intact(last Point) ([]Point, error) {
	chain, err := g.Chain(last)
	if i := slices.IndexFunc(chain, func(p Point) bool { return p.Missing }); i >= 0 {
		return nil, &ObjectError{chain[i].String(), store.ErrNotFound}
	}
	return chain, err
}

// FirstComplete returns the oldest complete point, and whether it has all its objects.
func (g *Generation) FirstComplete() (Point, bool) {
	i := slices.IndexFunc(g.Points, func(p Point) bool { return p.Complete })
	if i < 0 {
		return Point{}, false
	}
	_, err := g.Intact(g.Points[i])
	return g.Points[i], err == nil
}

// Gap returns an error that names an object which the listing lacks, nil if it has all.
func (g *Generation) Gap() error {
	if i := slices.IndexFunc(g.Points, func(p Point) bool { return p.Missing }); i >= 0 {
		return &ObjectError{g.Points[i].String(), store.ErrNotFound}
	}
	if orphans := g.orphans(); len(orphans) > 0 {
		return &ObjectError{parentOf(orphans[0]), store.ErrNotFound}
	}
	return nil
}
