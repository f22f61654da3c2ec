package backup

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/sys/watch"
)

var seeds = flag.Uint64("seeds", 4, "how many worlds TestEveryPointIsRight runs")

const modelKeep = 72 * time.Hour

// Every unexpired point that was ever reported as complete restores exactly, unless damage was reported before the restore. Its
// logs then continue above every offset that the cluster has used.
// Transactions, DeleteRecords and the log cleaners run at every step. Uploaders crash, are partitioned and return, and write
// concurrently. Clones of the cluster write too. Brokers are down. The store fails before and after it has stored an object,
// reorders uploads, is full, and loses or corrupts objects. Days pass, and generations expire meanwhile.
//
// Transactions, DeleteRecords and the cleaners go on at every step. Uploaders die, are cut off and return, and
// write while another does. Copies of the cluster write too. Brokers are down. The store fails before and
// after it has taken an object, takes them out of order, is full, and loses or changes them. Days pass, and
// generations expire between all of that.
func TestEveryPointIsRight(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newModel(t, seed)
			m.w.simulate(func(*testing.T) {
				for range 3 {
					for range 14 {
						m.step()
					}
					m.audit()
				}
			})
			for _, a := range m.audits {
				m.checkAudit(a)
			}
			if len(m.called) < 3 {
				t.Errorf("only %d points were called complete", len(m.called))
			}
		})
	}
}

// flakyLink is a node's unreliable connection to the world.
type flakyLink struct {
	*world
	cut bool
	// loses is called before and after notes are committed.
	loses func() bool
}

var errCut = errors.New("the node is cut off")

func (f *flakyLink) Catalog(ctx context.Context) (*Catalog, error) {
	if f.cut {
		return nil, errCut
	}
	return f.world.Catalog(ctx)
}

func (f *flakyLink) CommitNotes(ctx context.Context, notes fsm.BackupNotes) error {
	if f.loses != nil && f.loses() {
		return errCut
	}
	if err := f.world.CommitNotes(ctx, notes); err != nil || f.loses == nil || !f.loses() {
		return err
	}
	return errCut
}

type model struct {
	w       *world
	store   *modelStore
	archive *archive.Archive
	links   [2]*flakyLink
	nodes   [2]*Uploader
	// called has the points that were reported as complete, and whether each was ever in the catalog's notes.
	called map[string]bool
	audits []audit
}

// audit is a moment at which all points are restored and checked.
type audit struct {
	objects  map[string][]byte
	harmed   map[string]bool
	called   map[string]bool
	newest   format.Name
	reported []string
}

func newModel(t *testing.T, seed uint64) *model {
	m := &model{w: newWorld(t, seed), called: map[string]bool{}}
	memory, a := newMemoryStore()
	m.store = &modelStore{memoryStore: memory, m: m, seed: seed, written: map[uint64]format.Name{}, harmed: map[string]bool{}, read: map[string]bool{}}
	m.archive, a.Store, m.w.older = a, m.store, seed%6 == 3
	for i := range m.nodes {
		m.links[i] = &flakyLink{world: m.w, loses: func() bool { return m.store.fails && m.w.rng.IntN(15) == 0 }}
		m.nodes[i] = m.newNode(m.links[i])
	}
	return m
}

func (m *model) newNode(c Cluster) *Uploader {
	u := newUploader(m.archive, c)
	u.cfg.Keep = modelKeep
	return u
}

func (m *model) step() {
	w, rng := m.w, m.w.rng
	w.busy, w.down, m.store.fails = []int{0, 1, 12}[rng.IntN(3)], map[int32]bool{rng.Int32N(8): true}, true
	w.steps(rng.IntN(30))
	w.advanceTime([]time.Duration{0, 0, 10 * time.Second, 10 * time.Second, 2 * time.Hour, 30 * time.Hour}[rng.IntN(6)])
	i := rng.IntN(5) / 3
	switch roll := rng.IntN(28); {
	case roll < 2:
		m.nodes[i] = m.newNode(m.links[i])
	case roll < 3:
		m.nodes[i].fullDue.Store(true)
	case roll < 6:
		m.links[i].cut = !m.links[i].cut
	case roll < 9:
		m.store.damage(rng)
	case roll < 11:
		m.store.full = !m.store.full
	case roll < 13:
		m.once(func() { m.round(m.nodes[1-i]) })
	case roll < 16:
		m.once(func() { w.purge(fsm.TP{Topic: 1, Partition: rng.Int32N(2)}) })
	case roll < 17 && !w.older:
		m.runClone(rng.IntN(3))
	}
	m.round(m.nodes[i])
	w.meanwhile = nil
}

// once runs do in the middle of the next point.
func (m *model) once(do func()) {
	m.w.meanwhile = func() {
		if m.w.rng.IntN(3) == 0 {
			m.w.meanwhile = nil
			do()
		}
	}
}

// round runs one round of an uploader, and some steps of its maintainer.
func (m *model) round(u *Uploader) outcome {
	o := u.round(m.w.t.Context())
	if o.complete {
		m.called[o.point.String()] = m.called[o.point.String()] || strings.Contains(m.w.notes.Text, o.point.String())
	}
	for n, c := m.w.rng.IntN(6), u.maintainer.listing.Get(); n > 0 && c != nil && u.maintainer.step(m.w.t.Context(), c); n-- {
	}
	return o
}

// runClone runs a clone of the cluster for a while.
func (m *model) runClone(kind int) {
	r := &clonedCluster{m.w, m.w.cloneState}
	switch kind {
	case 0:
		r.cloneState.recovery++
	case 1:
		r.cloneState.places = map[int32]string{1: "x", 2: "y"}
	}
	n := must(readNotes(r.cloneState.notes))
	if kind < 2 && n.DataDirs != nil { // otherwise it is a disk image, and cannot detect that it is a clone
		m.store.forbidden = testFolder + n.Fork.Suffix + "/"
	}
	u := m.newNode(r)
	m.w.maintain(u)
	m.w.maintain(u)
	m.store.forbidden = ""
}

// audit lets a day pass without new faults, and records what status reports then.
func (m *model) audit() {
	w, u := m.w, m.nodes[0]
	w.busy, w.down, m.store.fails, m.store.full, m.links[0].cut = 0, nil, false, false, false
	w.advanceTime(24 * time.Hour)
	var o outcome
	verified := func() bool {
		n, _ := u.notes.read()
		return o.complete && !o.copying && n.LastVerification.GenerationID == o.point.Generation.ID && u.Report().VerifiedMs > w.nowMs-idlePointInterval.Milliseconds()
	}
	for i := 0; i < 12 && !verified(); i++ { // enough to finish a full copy, verify it, and make another
		o = w.maintain(u)
	}
	if !verified() {
		w.t.Fatalf("a broken promise: no complete and proven point in a cluster that stands still: %+v, %+v", o, u.Report())
	}
	m.called[o.point.String()] = !w.older
	m.audits = append(m.audits, audit{maps.Clone(m.store.objects), maps.Clone(m.store.harmed), maps.Clone(m.called), o.point, u.Report().Damage})
}

// checkAudit is the test's oracle.
func (m *model) checkAudit(at audit) {
	t, a := m.w.t, &archive.Archive{Store: &memoryStore{objects: at.objects}, Keys: testKeys}
	folder := at.newest.Generation.ClusterFolder
	if err := m.restore(a, at.newest, archive.Selector{Cluster: folder}); err != nil {
		t.Fatalf("a broken promise: the newest point, which is proven: %v", err)
	}
	verified := must(a.Verify(t.Context(), "", func(int64, int64, string) {}))
	for name, noted := range at.called {
		p, _ := format.ParseName(name)
		if at.newest.Time().Sub(p.Time()) > modelKeep-idlePointInterval {
			continue
		}
		err := m.restore(a, p, archive.Selector{Cluster: p.Generation.ClusterFolder, At: p.Time()})
		if err == nil {
			m.checkGap(a, p, at)
			continue
		}
		// A full copy's first point has the time of a point of the generation before it.
		var same []format.Name
		for _, other := range m.store.written {
			if other.TimeMs == p.TimeMs && other.Complete && slices.ContainsFunc(m.store.chain(other), func(name string) bool { return at.harmed[name] }) {
				same = append(same, other)
			}
		}
		reported := slices.ContainsFunc(same, func(p format.Name) bool {
			if p.Generation.ClusterFolder == folder && slices.ContainsFunc(at.reported, func(d string) bool { return strings.Contains(d, p.Generation.String()) }) {
				return true
			}
			// Status reports objects that are missing from the cluster's own folder, but only the newest point is verified.
			lost := slices.ContainsFunc(m.store.chain(p), func(name string) bool { return at.objects[name] == nil })
			return (!lost || p.Generation.ClusterFolder != folder) && slices.ContainsFunc(verified.Generations, func(g archive.Summary) bool {
				return g.Cluster == p.Generation.ClusterFolder && g.Generation == p.Generation.Number && g.Problems != nil
			})
		})
		// The loss of a last point is undetectable, unless the point was in the notes of the folder's cluster.
		untold := at.objects[name] == nil && (!noted || p.Generation.ClusterFolder != folder)
		if len(same) == 0 || !reported && !untold {
			t.Fatalf("a broken promise: %s: %v; harmed: %v; reported: %q", p, err, same, at.reported)
		}
	}
}

// restore returns an error unless it restores everything that the point had.
func (m *model) restore(a *archive.Archive, p format.Name, wanted archive.Selector) error {
	c, err := a.Choose(m.w.t.Context(), wanted)
	if err != nil {
		return err
	}
	if got := c.Chain[len(c.Chain)-1]; got.TimeMs != p.TimeMs {
		return fmt.Errorf("the restore takes %s", got)
	}
	return m.w.check(a, c.Chain)
}

// modelStore injects the store's faults, and checks what is deleted.
type modelStore struct {
	*memoryStore
	m           *model
	seed        uint64
	fails, full bool
	forbidden   string // a folder that must not be changed
	written     map[uint64]format.Name
	harmed      map[string]bool
	read        map[string]bool // objects that were read in full while they were intact
}

// rngFor returns a random number generator that does not depend on the timing of goroutines.
func (s *modelStore) rngFor(p format.Name, salt uint64) *rand.Rand {
	return rand.New(rand.NewPCG(s.seed<<20^salt, uint64(p.TimeMs)<<16^uint64(p.Number)<<4^uint64(p.Generation.Number)))
}

func (s *modelStore) touch(name string) format.Name {
	if s.forbidden != "" && strings.HasPrefix(name, s.forbidden) {
		s.m.w.t.Errorf("a broken promise: a copy of the cluster changes %s", name)
	}
	p, _ := format.ParseName(name)
	return p
}

func (s *modelStore) Put(ctx context.Context, name string, data []byte) error {
	s.mu.Lock()
	p, fails, full := s.touch(name), s.fails, s.full
	s.mu.Unlock()
	dice := s.rngFor(p, 0)
	if !watch.Pause(ctx, time.Duration(dice.IntN(50))*time.Millisecond) || full || fails && dice.IntN(25) == 0 {
		return errAway
	}
	s.mu.Lock()
	s.written[p.ID] = p
	s.mu.Unlock()
	if err := s.memoryStore.Put(ctx, name, data); err != nil || !fails || dice.IntN(25) > 0 {
		return err
	}
	return errAway
}

func (s *modelStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	data, err := s.memoryStore.Get(ctx, name, offset, length)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && len(data) == len(s.objects[name]) && !s.harmed[name] {
		s.read[name] = true
	}
	return data, err
}

func (s *modelStore) Delete(ctx context.Context, name string) error {
	s.mu.Lock()
	p := s.touch(name)
	if _, called := s.m.called[name]; called {
		succeeded := false
		for _, next := range s.written {
			succeeded = succeeded || next.Complete && next.Generation.ClusterFolder == p.Generation.ClusterFolder && *next.Generation != *p.Generation &&
				next.TimeMs >= p.TimeMs && !slices.ContainsFunc(s.chain(next), func(name string) bool { return !s.read[name] })
		}
		if age := time.UnixMilli(s.m.w.nowMs).Sub(p.Time()); !succeeded || age < modelKeep {
			s.m.w.t.Errorf("a broken promise: %s is deleted after %s; a successor was read back: %v", name, age, succeeded)
		}
	}
	fails := s.fails && s.rngFor(p, uint64(s.m.w.nowMs)).IntN(25) == 0
	s.mu.Unlock()
	if fails {
		return errAway
	}
	return s.memoryStore.Delete(ctx, name)
}

// chain returns the names of the objects that a point needs, as far as they were ever stored.
func (s *modelStore) chain(p format.Name) (names []string) {
	for ; p.Number > 0; p = s.written[p.ParentID] {
		names = append(names, p.String())
	}
	return names
}

// damage loses or corrupts one object, the newest or the oldest objects, or all of them.
func (s *modelStore) damage(rng *rand.Rand) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := slices.SortedFunc(maps.Keys(s.objects), func(a, b string) int {
		x, y := must2(format.ParseName(a)), must2(format.ParseName(b))
		return slices.Compare([]int64{x.TimeMs, int64(x.Generation.Number), x.Number}, []int64{y.TimeMs, int64(y.Generation.Number), y.Number})
	})
	if len(all) == 0 {
		return
	}
	i := max(rng.IntN(len(all)), rng.IntN(len(all)))
	gone := [][]string{nil, nil, nil, nil, all[i : i+1], all[i : i+1], all[:i], all[i:], all}[rng.IntN(9)]
	for _, name := range gone {
		s.harmed[name] = true
		delete(s.objects, name)
	}
	if gone == nil && !s.harmed[all[i]] {
		data := slices.Clone(s.objects[all[i]])                      // an audit may have the old bytes
		data[int(min(1, 2*rng.Float64())*float64(len(data)-1))] ^= 1 // the last byte belongs to a record, if there is one
		s.objects[all[i]], s.harmed[all[i]] = data, true
	}
}

func must2[T any](v T, ok bool) T {
	if !ok {
		panic("not ok")
	}
	return v
}
