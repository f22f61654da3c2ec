// Package archive reads a backup without a cluster. It lists the restore points ("points"), each of which is one object of the store,
// and reads their metadata and batches. A generation is a full copy of the cluster's records, and the points that follow that copy.
//
// Each point names its parent, so points form chains, and two concurrent uploaders create two branches. The newest point is
// chosen automatically only if it is consistent with the last point of every other branch. It must not have a lower recovery
// number, a shorter log, or a different hash at the same offset, and the branches must not have received complete points in
// parallel for ten minutes. Otherwise the operator must choose a branch (branches.go).
//
// A damaged store never causes wrong data to be returned. Each header includes a copy of its parent's header, so the metadata
// survives the loss of one object, and the lost offsets can be reported (gaps.go).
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
	"lockstep/internal/security/keyfile"
)

// ErrEmpty is returned for a store without points.
var ErrEmpty = errors.New("the store holds no backup: check backup.to; lockstep status says whether one is being written")

// Archive is a store together with the keys that decrypt its objects.
type Archive struct {
	Store store.Store
	Keys  format.Keys
}

// New returns the archive that the backup settings describe.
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

// Unusable returns an archive whose settings or key cannot be used. Every call of its store fails with the cause, so nothing is
// ever written without the key.
func Unusable(cause error) *Archive { return &Archive{Store: unusableStore{cause}} }

type unusableStore struct{ cause error }

func (s unusableStore) Put(context.Context, string, []byte) error { return s.cause }
func (s unusableStore) Delete(context.Context, string) error      { return s.cause }

func (s unusableStore) Get(context.Context, string, int64, int64) ([]byte, error) {
	return nil, s.cause
}

func (s unusableStore) List(context.Context, string, func(string, int64)) error { return s.cause }

// KeyID identifies the encryption key. It is empty if the key is unknown.
func (a *Archive) KeyID() string {
	if _, unusable := a.Store.(unusableStore); unusable {
		return ""
	}
	return a.Keys.ID()
}

// IsPermanent reports whether an object is missing, damaged or cannot be decrypted. Other errors are worth a retry.
func IsPermanent(err error) bool {
	return format.IsPermanent(err) || errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrUnreadable)
}

// Point is a restore point as the listing shows it: the name and size of its object.
type Point struct {
	format.Name
	Size int64
	// Missing means that the store has lost the object. It is known from the copy of its header in the next point.
	Missing bool

	child         *Point   // any point whose parent is this point
	skippedTopics []uint64 // topics whose unreadable batches are skipped; see Gap
}

// Listing is the store's objects, grouped by generation.
type Listing struct {
	Generations    []*Generation // by cluster, the oldest first
	UnknownObjects []string      // a sample of the objects that are not named like points
	// FailedUploads are the objects that follow an upload which never finished. No restore needs them.
	FailedUploads []Point
}

const (
	maxUnknownObjects = 20
	// listIdleTimeout limits the wait for the next name of a listing. The listing as a whole has no time limit.
	listIdleTimeout = 5 * time.Minute
)

var errListTimeout = errors.New("the store does not respond")

// List lists the folder of a cluster or a generation, or the whole store for "".
func (a *Archive) List(ctx context.Context, folder string) (*Listing, error) {
	l, err := a.list(ctx, folder)
	for i := 0; err == nil && i < len(l.Generations); i++ {
		// A listing is not atomic: it may show an object that was written meanwhile, and miss its parent.
		if g := l.Generations[i]; g.hasGap() {
			err = a.listAgain(ctx, g)
		}
	}
	for i := 0; err == nil && i < len(l.Generations); i++ {
		g := l.Generations[i]
		if g.hasGap() {
			l.FailedUploads = append(l.FailedUploads, g.dropUnfinished()...)
			err = a.addMissing(ctx, g)
		}
		g.link()
	}
	if err != nil {
		return nil, err
	}
	l.Generations = slices.DeleteFunc(l.Generations, func(g *Generation) bool { return len(g.Points) == 0 })
	l.markWrongClocks()
	return l, nil
}

// markWrongClocks detects that the cluster's clock was set back, so that a generation's last point is much older than its earlier
// points. It then sets validUntilMs on the preceding generations, whose points are dated in the future and would otherwise seem newest.
func (l *Listing) markWrongClocks() {
	for i, g := range l.Generations {
		last := g.Points[len(g.Points)-1].TimeMs
		if !slices.ContainsFunc(g.Points, func(p Point) bool { return p.TimeMs > last+maxUploaderOverlap.Milliseconds() }) || len(g.Tips(time.Time{}, false)) > 1 {
			continue
		}
		for _, earlier := range l.Generations[:i] {
			if earlier.ClusterFolder == g.ClusterFolder {
				earlier.validUntilMs = min(cmp.Or(earlier.validUntilMs, last), last)
			}
		}
	}
}

// listAgain replaces a generation's points with those of a new listing, and ignores points with a higher number than before.
func (a *Archive) listAgain(ctx context.Context, g *Generation) error {
	l, err := a.list(ctx, g.String())
	if err != nil {
		return err
	}
	last := g.Points[len(g.Points)-1].Number
	g.Points = nil
	if len(l.Generations) > 0 {
		g.Points = slices.DeleteFunc(l.Generations[0].Points, func(p Point) bool { return p.Number > last })
	}
	return nil
}

func (a *Archive) list(ctx context.Context, folder string) (*Listing, error) {
	l := new(Listing)
	found := make(map[format.Generation]*Generation)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(listIdleTimeout, func() { cancel(errListTimeout) })
	defer idle.Stop()
	err := a.Store.List(ctx, folder, func(text string, size int64) {
		idle.Reset(listIdleTimeout)
		name, ok := format.ParseName(text)
		if !ok {
			if len(l.UnknownObjects) < maxUnknownObjects {
				l.UnknownObjects = append(l.UnknownObjects, text)
			}
			return
		}
		g := found[*name.Generation]
		if g == nil {
			g = &Generation{Generation: name.Generation}
			found[*name.Generation] = g
		}
		name.Generation = g.Generation // all points of a generation share one value
		g.Points = append(g.Points, Point{Name: name, Size: size})
	})
	if err != nil {
		return nil, fmt.Errorf("list the backup: %w", err)
	}
	l.Generations = slices.SortedFunc(maps.Values(found), func(a, b *Generation) int {
		return cmp.Or(cmp.Compare(a.ClusterFolder, b.ClusterFolder), cmp.Compare(a.Number, b.Number),
			cmp.Compare(a.BeganMs, b.BeganMs), cmp.Compare(a.ID, b.ID))
	})
	for _, g := range l.Generations {
		g.sort()
	}
	return l, nil
}

// ClusterFolders returns the folders that have a generation.
func (l *Listing) ClusterFolders() (all []string) {
	for _, g := range l.Generations {
		all = append(all, g.ClusterFolder)
	}
	return slices.Compact(all)
}

// GenerationsOf returns the generations of one cluster, given by its folder or its cluster id. If cluster is "", it takes
// defaultFolder, or the store's only folder if defaultFolder is not in the store.
func (l *Listing) GenerationsOf(cluster, defaultFolder string) ([]*Generation, error) {
	all := l.ClusterFolders()
	matches := slices.DeleteFunc(slices.Clone(all), func(folder string) bool {
		if cluster == "" {
			return folder != defaultFolder && slices.Contains(all, defaultFolder)
		}
		return folder != cluster && format.ClusterID(folder) != cluster
	})
	switch {
	case len(all) == 0:
		return nil, ErrEmpty
	case len(matches) != 1:
		return nil, fmt.Errorf("the store has the backups of %s: choose one with --cluster; lockstep backup list shows their times", strings.Join(all, ", "))
	}
	return slices.DeleteFunc(slices.Clone(l.Generations), func(g *Generation) bool { return g.ClusterFolder != matches[0] }), nil
}

func (l *Listing) Find(name string) (*Generation, Point, error) {
	wanted, ok := format.ParseName(name)
	for _, g := range l.Generations {
		if i := slices.IndexFunc(g.Points, func(p Point) bool { return ok && p.ID == wanted.ID && p.String() == name }); i >= 0 {
			return g, g.Points[i], nil
		}
	}
	return nil, Point{}, &ObjectError{name, store.ErrNotFound}
}

// addMissing adds a Missing point for each lost object whose header survives as a copy in its child.
func (a *Archive) addMissing(ctx context.Context, g *Generation) error {
	ctx, cancel := context.WithTimeout(ctx, listIdleTimeout)
	defer cancel()
	added := make(map[uint64]bool)
	for o, err := range a.Headers(ctx, g.orphans()) {
		if err != nil && !IsPermanent(err) {
			return err
		} else if err != nil {
			continue
		}
		if parent := o.RecoverParent(store.ErrNotFound); parent != nil && !added[parent.Name.ID] {
			added[parent.Name.ID] = true
			g.Points = append(g.Points, Point{Name: parent.Name, Missing: true})
		}
	}
	g.sort()
	return nil
}

// ObjectError is an error in reading one object.
type ObjectError struct {
	Name string
	Err  error
}

func (e *ObjectError) Error() string { return fmt.Sprintf("object %s: %v", e.Name, e.Err) }
func (e *ObjectError) Unwrap() error { return e.Err }
