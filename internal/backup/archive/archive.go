// Package archive reads a backup: which generations and points a store has, the state at a point, and its
// batches. It needs no cluster.
package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/configs"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/store"
	"lockstep/internal/keyfile"
)

// Archive is a store with its keys.
type Archive struct {
	Store store.Store
	Keys  format.Keys
}

// New returns the archive of a node's settings.
func New(cfg configs.Backup) (*Archive, error) {
	a := &Archive{Store: store.New(cfg)}
	if cfg.KeyFile == configs.NoKey {
		return a, nil
	}
	var err error
	if a.Keys, err = keyfile.Read(cfg.KeyFile); err != nil {
		return nil, fmt.Errorf("backup.key_file: %w", err)
	}
	return a, nil
}

// Lasts reports whether an error is about what the store holds. Others may pass, so they are worth a retry.
func Lasts(err error) bool { return format.Lasts(err) || errors.Is(err, store.ErrNotFound) }

// Point is an object, as a listing has it.
type Point struct {
	format.Name
	Size int64
}

// Generation is a generation with its objects, by number and then by time. Two uploaders at once leave two
// branches, each of them valid.
type Generation struct {
	*format.Generation
	Points []Point
}

// Listing is what a store has.
type Listing struct {
	Generations []*Generation // by cluster, the oldest first
	Foreign     []string      // some of the objects that are no points
}

const maxForeign = 20

// List lists the folder of a cluster, or the whole store for "".
func (a *Archive) List(ctx context.Context, cluster string) (*Listing, error) {
	l, err := a.list(ctx, cluster)
	for i := 0; err == nil && i < len(l.Generations); i++ {
		// A listing is no snapshot: of two objects that are written meanwhile, it may have only the later.
		if g := l.Generations[i]; g.hasGap() {
			err = a.listAgain(ctx, g)
		}
	}
	if err != nil {
		return nil, err
	}
	l.Generations = slices.DeleteFunc(l.Generations, func(g *Generation) bool { return len(g.Points) == 0 })
	return l, nil
}

func (g *Generation) hasGap() bool {
	there := map[uint64]bool{0: true}
	return slices.ContainsFunc(g.Points, func(p Point) bool {
		there[p.ID] = true
		return !there[p.Parent]
	})
}

// listAgain gives a generation the objects that it has now, up to its last number so far.
func (a *Archive) listAgain(ctx context.Context, g *Generation) error {
	l, err := a.list(ctx, g.String())
	if err != nil {
		return err
	}
	last := g.Points[len(g.Points)-1].Number
	if g.Points = nil; len(l.Generations) > 0 {
		g.Points = slices.DeleteFunc(l.Generations[0].Points, func(p Point) bool { return p.Number > last })
	}
	return nil
}

func (a *Archive) list(ctx context.Context, cluster string) (*Listing, error) {
	l, found := new(Listing), make(map[format.Generation]*Generation)
	err := a.Store.List(ctx, cluster, func(text string, size int64) {
		name, ok := format.ParseName(text)
		if !ok {
			if len(l.Foreign) < maxForeign {
				l.Foreign = append(l.Foreign, text)
			}
			return
		}
		g := found[*name.Generation]
		if g == nil {
			g = &Generation{Generation: name.Generation}
			found[*name.Generation] = g
		}
		name.Generation = g.Generation // one for all its points
		g.Points = append(g.Points, Point{name, size})
	})
	if err != nil {
		return nil, fmt.Errorf("list the backup: %w", err)
	}
	l.Generations = slices.SortedFunc(maps.Values(found), func(a, b *Generation) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Number, b.Number), cmp.Compare(a.BeganMs, b.BeganMs), cmp.Compare(a.ID, b.ID))
	})
	for _, g := range l.Generations {
		slices.SortFunc(g.Points, func(a, b Point) int { return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.TimeMs, b.TimeMs)) })
	}
	return l, nil
}

// Clusters returns the folders of the clusters.
func (l *Listing) Clusters() (all []string) {
	for _, g := range l.Generations {
		all = append(all, g.Cluster)
	}
	return slices.Compact(all)
}

// Of returns the generations of the cluster that an operator means: the named one, by its folder or its
// id, or else the one with the folder own, or else the only one.
func (l *Listing) Of(named, own string) ([]*Generation, error) {
	all := l.Clusters()
	meant := slices.DeleteFunc(slices.Clone(all), func(folder string) bool {
		if named == "" {
			return folder != own && slices.Contains(all, own)
		}
		return folder != named && folder[:strings.LastIndexByte(folder, '-')] != named
	})
	switch {
	case len(all) == 0:
		return nil, errors.New("the store holds no backup: check backup.to; lockstep status says whether one is being written")
	case len(meant) != 1:
		return nil, fmt.Errorf("the store has the backups of %s: choose one with --cluster; lockstep backup list shows their times", strings.Join(all, ", "))
	}
	return slices.DeleteFunc(slices.Clone(l.Generations), func(g *Generation) bool { return g.Cluster != meant[0] }), nil
}

// Newest returns the last of the points that were taken no later than at; of all, if that is zero. Along
// a branch the numbers decide, so that a clock which was wrong for a while hides no later point.
func (g *Generation) Newest(at time.Time, complete bool) (newest Point, found bool) {
	passed := make(map[uint64]bool) // points before one that counts
	for _, p := range slices.Backward(g.Points) {
		counts := (p.Complete || !complete) && (at.IsZero() || p.TimeMs <= at.UnixMilli())
		if counts && !passed[p.ID] && (!found || p.TimeMs > newest.TimeMs) {
			newest, found = p, true
		}
		if counts || passed[p.ID] {
			passed[p.Parent] = true
		}
		delete(passed, p.ID)
	}
	return newest, found
}

// Find returns the point of that name.
func (l *Listing) Find(name string) (*Generation, Point, error) {
	wanted, ok := format.ParseName(name)
	for _, g := range l.Generations {
		if i := slices.IndexFunc(g.Points, func(p Point) bool { return ok && p.ID == wanted.ID && p.String() == name }); i >= 0 {
			return g, g.Points[i], nil
		}
	}
	return nil, Point{}, &ObjectError{name, store.ErrNotFound}
}

// Chain returns the objects that a point needs, from the first to itself.
func (g *Generation) Chain(last Point) ([]Point, error) {
	chain := []Point{last}
	for _, p := range slices.Backward(g.Points) {
		if at := chain[len(chain)-1]; p.Number == at.Number-1 && p.ID == at.Parent {
			chain = append(chain, p)
		}
	}
	if at := chain[len(chain)-1]; at.Number != 1 {
		return nil, &ObjectError{fmt.Sprintf("%s/%010d-*-%012x-*", g.Generation, at.Number-1, at.Parent), store.ErrNotFound}
	}
	slices.Reverse(chain)
	return chain, nil
}

// FirstComplete returns the oldest complete point that has all its objects.
func (g *Generation) FirstComplete() (Point, bool) {
	i := slices.IndexFunc(g.Points, func(p Point) bool { return p.Complete })
	if i < 0 {
		return Point{}, false
	}
	_, err := g.Chain(g.Points[i])
	return g.Points[i], err == nil
}

// ObjectError says which object cannot be read.
type ObjectError struct {
	Name string
	Err  error
}

func (e *ObjectError) Error() string { return fmt.Sprintf("object %s: %v", e.Name, e.Err) }
func (e *ObjectError) Unwrap() error { return e.Err }
