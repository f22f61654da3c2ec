package archive

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/backup/format"
	"lockstep/internal/backup/store"
)

// Generation is a full copy and the points that follow it. Points has the points of both, sorted by number and then by time. Each
// point names its parent, and two concurrent uploaders create two valid branches.
type Generation struct {
	*format.Generation
	Points []Point

	validUntilMs int64 // if not 0, points after this time were dated by a wrong clock, and are ignored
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
			children[p.ParentID] = p
		}
	}
}

// orphans returns the points whose parent is not in the listing.
func (g *Generation) orphans() (all []Point) {
	listed := map[uint64]bool{0: true}
	for _, p := range g.Points {
		listed[p.ID] = true
		if !listed[p.ParentID] {
			all = append(all, p)
		}
	}
	return all
}

func (g *Generation) hasGap() bool { return len(g.orphans()) > 0 }

// dropUnfinished removes and returns the objects that follow an upload which may never have finished. A missing object is known
// to have been stored and then lost if it is followed by a complete point, or by more objects than are uploaded concurrently.
func (g *Generation) dropUnfinished() (dropped []Point) {
	missing := map[uint64]int64{0: 0} // by point id: the number of its last missing ancestor, or 0
	lostUpTo := int64(0)              // missing objects up to this number were stored, then lost
	for _, p := range g.Points {
		gap, listed := missing[p.ParentID]
		if !listed {
			gap = p.Number - 1
		}
		missing[p.ID] = gap
		if gap > 0 && (p.Complete || p.Number-gap >= format.MaxInFlight) {
			lostUpTo = max(lostUpTo, gap)
		}
	}
	g.Points = slices.DeleteFunc(g.Points, func(p Point) bool {
		if missing[p.ID] > lostUpTo {
			dropped = append(dropped, p)
		}
		return missing[p.ID] > lostUpTo
	})
	return dropped
}

// Tips returns each branch's last point up to the time at (zero: no limit). If complete is set, only complete points count.
// Within a branch, points are ordered by number, so that a temporarily wrong clock hides no later point.
func (g *Generation) Tips(at time.Time, complete bool) (tips []Point) {
	isAncestor := make(map[uint64]bool) // by point id: whether the point precedes a tip
	for _, p := range slices.Backward(g.Points) {
		eligible := (p.Complete || !complete) && (at.IsZero() || p.TimeMs <= at.UnixMilli()) && (g.validUntilMs == 0 || p.TimeMs <= g.validUntilMs)
		if eligible && !isAncestor[p.ID] {
			tips = append(tips, p)
		}
		if eligible || isAncestor[p.ID] {
			isAncestor[p.ParentID] = true
		}
		delete(isAncestor, p.ID)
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

// Chain returns the objects that a point needs, from the generation's first to the point itself. Some may be Missing.
func (g *Generation) Chain(last Point) ([]Point, error) {
	return g.chain(last, func(string) bool { return false })
}

// chain is Chain, but skips an absent parent if accepted returns true for it, and continues with the nearest earlier point.
func (g *Generation) chain(last Point, accepted func(name string) bool) ([]Point, error) {
	chain := []Point{last}
	rest := g.Points
	for at := last; at.Number > 1; chain = append(chain, at) {
		for len(rest) > 0 && rest[len(rest)-1].Number >= at.Number {
			rest = rest[:len(rest)-1]
		}
		i := len(rest) - 1
		for i >= 0 && rest[i].Number == at.Number-1 && rest[i].ID != at.ParentID {
			i--
		}
		if i < 0 || rest[i].Number != at.Number-1 {
			if !accepted(parentPattern(at)) {
				return nil, &ObjectError{parentPattern(at), store.ErrNotFound}
			} else if i < 0 {
				break
			}
		}
		at = rest[i]
	}
	slices.Reverse(chain)
	return chain, nil
}

// parentPattern returns a glob pattern for the name of a point's parent, because the parent's time is unknown.
func parentPattern(p Point) string {
	return fmt.Sprintf("%s/%010d-*-%012x-*", p.Generation, p.Number-1, p.ParentID)
}

// IntactChain is like Chain, but fails if an object is Missing.
func (g *Generation) IntactChain(last Point) ([]Point, error) {
	chain, err := g.Chain(last)
	if i := slices.IndexFunc(chain, func(p Point) bool { return p.Missing }); i >= 0 {
		return nil, &ObjectError{chain[i].String(), store.ErrNotFound}
	}
	return chain, err
}

// FirstComplete returns the oldest complete point, and whether all objects that it needs are listed.
func (g *Generation) FirstComplete() (Point, bool) {
	i := slices.IndexFunc(g.Points, func(p Point) bool { return p.Complete })
	if i < 0 {
		return Point{}, false
	}
	_, err := g.IntactChain(g.Points[i])
	return g.Points[i], err == nil
}

// CheckMissing returns an error that names a missing object of the generation, or nil if none is missing.
func (g *Generation) CheckMissing() error {
	if i := slices.IndexFunc(g.Points, func(p Point) bool { return p.Missing }); i >= 0 {
		return &ObjectError{g.Points[i].String(), store.ErrNotFound}
	}
	if orphans := g.orphans(); len(orphans) > 0 {
		return &ObjectError{parentPattern(orphans[0]), store.ErrNotFound}
	}
	return nil
}
