package backup

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
)

// namesIn returns the names of a folder's objects.
func (m *memoryStore) namesIn(folder string) []string {
	return slices.DeleteFunc(m.names(), func(name string) bool { return !strings.HasPrefix(name, folder+"/") })
}

func TestCopyNeverWritesOrDeletesInTheOriginsFolder(t *testing.T) {
	for name, part := range map[string]func(w *world, r *clonedCluster, origin *Uploader){
		"recovered":           func(_ *world, r *clonedCluster, _ *Uploader) { r.cloneState.recovery++ },
		"with copied files":   func(_ *world, r *clonedCluster, _ *Uploader) { r.cloneState.places = map[int32]string{1: "x", 2: "y"} },
		"with one node heard": func(_ *world, r *clonedCluster, _ *Uploader) { r.cloneState.places = map[int32]string{1: "x", 2: ""} },
		"of an older build's files": func(_ *world, r *clonedCluster, _ *Uploader) {
			r.cloneState.notes, r.cloneState.moved = fsm.BackupNotes{}, map[int32]bool{1: true, 2: true}
		},
		"of the disks, while the origin has gone on": func(w *world, _ *clonedCluster, origin *Uploader) {
			for range 2 {
				w.commits++
				w.catchUp(origin)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			m, a := newMemoryStore()
			var last format.Name
			w.simulate(func(t *testing.T) {
				origin := threePoints(w, a)
				origin.fullDue.Store(true)
				w.catchUp(origin)
				r := &clonedCluster{w, w.cloneState}
				part(w, r, origin)
				before, u := m.namesIn(testFolder), newUploader(a, r)
				for range 4 {
					w.write(plain, nil)
					w.maintain(u)
					w.advanceTime(testKeep)
				}
				folder := w.catchUp(u).point.Generation.ClusterFolder
				if !slices.Equal(m.namesIn(testFolder), before) || folder == testFolder {
					t.Fatalf("the copy writes %s, and has left of %d objects\n%v", folder, len(before), m.namesIn(testFolder))
				}
				if again := w.catchUp(newUploader(a, r)).point.Generation.ClusterFolder; again != folder {
					t.Errorf("its next uploader writes %s, and not %s", again, folder)
				}
				if err := must(a.Verify(t.Context(), "", func(int64, int64, string) {})).Evaluate(time.UnixMilli(w.nowMs), testKeep); err == nil {
					t.Error("the copy's points make up for the origin's, which have stopped")
				}
				if last = w.catchUp(origin).point; last.Generation.ClusterFolder != testFolder {
					t.Errorf("the origin writes %s", last)
				}
			})
			for _, cluster := range []string{"", "test"} {
				if _, err := a.Choose(t.Context(), archive.Selector{Cluster: cluster}); err == nil || !strings.Contains(err.Error(), "choose one with --cluster") {
					t.Errorf("--cluster %q: %v", cluster, err)
				}
			}
			if c := must(a.Choose(t.Context(), archive.Selector{Cluster: testFolder})); c.Chain[len(c.Chain)-1].ID != last.ID || w.check(a, c.Chain) != nil {
				t.Errorf("%+v", c)
			}
		})
	}
}

func TestNodesThatMoveOneByOneKeepTheirFolder(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	threePoints(w, a)
	for _, places := range []map[int32]string{{1: "x", 2: "b"}, {1: "x", 2: ""}, {1: "x", 2: "y"}, {2: "y", 3: "z"}, {3: "z"}} {
		w.places = places
		if p := w.catchUp(newUploader(a, w)).point; p.Generation.ClusterFolder != testFolder || p.Generation.Number != 1 {
			t.Fatalf("with %v: %s", places, p)
		}
	}
}

// A clone made from disk images cannot be told from the original until one of them has written to the store.
func TestClusterThatFindsForeignObjectsSwitchesFolder(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	u := threePoints(w, a)
	w.catchUp(newUploader(a, &clonedCluster{w, w.cloneState}))
	before := m.namesIn(testFolder)
	w.write(plain, nil)
	p := w.maintain(u).point
	if r := u.Report(); !strings.HasPrefix(p.Generation.ClusterFolder, testFolder+".copy-") || !slices.Equal(m.namesIn(testFolder), before) || len(r.ForkFindings) != 1 || !strings.Contains(r.ForkFindings[0].What, "another cluster has written") {
		t.Errorf("%s, %+v", p, r)
	}
}

// The cluster is rolled back together with its notes, and the store's objects have no writer tags.
func TestRolledBackClusterSwitchesFolder(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	w.older = true
	before := *w.logs[plain]
	threePoints(w, a)
	*w.logs[plain] = before
	u := newUploader(a, w)
	if o := u.round(t.Context()); o.complete || !strings.Contains(u.Report().Problem, "it is refused") {
		t.Errorf("%+v", u.Report())
	}
	w.older = false
	if p := w.catchUp(u).point; p.Generation.ClusterFolder == testFolder {
		t.Error(p)
	}
}

// Two clusters write to one folder, and their uploaders never check the store, as in the first release with backups.
func TestHistoriesThatDivergeNeedAChoice(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	w.older = true
	origin := threePoints(w, a)
	own, _ := newMemoryStore()
	own.objects = maps.Clone(m.objects)
	other := newUploader(&archive.Archive{Store: own, Keys: testKeys}, &clonedCluster{w, w.cloneState})
	origin.cfg.Keep, other.cfg.Keep = 100*time.Hour, 100*time.Hour
	shared := time.UnixMilli(w.nowMs)
	var last format.Name
	for range 5 {
		w.nowMs += sideBySideMs
		w.write(plain, nil)
		last = w.catchUp(origin).point
		w.catchUp(other)
	}
	maps.Copy(m.objects, own.objects)
	for _, topic := range []string{"", "plain"} {
		_, err := a.Choose(t.Context(), archive.Selector{Topic: topic})
		if _, ok := errors.AsType[*archive.DivergedError](err); !ok || !strings.Contains(err.Error(), "--branch "+archive.Branch(last)) {
			t.Fatalf("%q: %v", topic, err)
		}
		if c := must(a.Choose(t.Context(), archive.Selector{Topic: topic, Branch: archive.Branch(last)})); c.Chain[len(c.Chain)-1].ID != last.ID || w.check(a, c.Chain) != nil {
			t.Errorf("%q: %+v", topic, c)
		}
		must(a.Choose(t.Context(), archive.Selector{Topic: topic, At: shared}))
	}
	if r := must(a.Describe(t.Context(), "", "", "")); len(r.Warnings) != 1 {
		t.Errorf("the list warns of %q", r.Warnings)
	}
	if _, err := a.Choose(t.Context(), archive.Selector{Branch: "x"}); err == nil || !strings.Contains(err.Error(), "no branch") {
		t.Error(err)
	}
}

const sideBySideMs = 10 * 60 * 1000

// A recovery test with an earlier build has left a generation with a higher number in the cluster's folder.
func TestGenerationOfADrillIsNeitherContinuedNorDeleted(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	w.older = true
	u := threePoints(w, a)
	drill := format.Name{Generation: &format.Generation{ClusterFolder: testFolder, Number: 2, BeganMs: w.nowMs}}.Next(time.UnixMilli(w.nowMs), true)
	m.objects[drill.String()] = must(must(format.NewWriter(testKeys)).Finish(drill, &format.Header{Cluster: &format.Cluster{RecoveryNumber: 1}}, nil))
	w.older = false
	for i := range 6 {
		w.write(plain, nil)
		if p := w.maintain(u).point; p.Generation.ClusterFolder != testFolder || p.Generation.Number == 2 || i == 0 && p.Generation.Number != 1 {
			t.Fatal(p)
		}
		w.nowMs += testKeep.Milliseconds()
	}
	if first := m.names()[0]; first != drill.String() || len(u.Report().Others) != 1 {
		t.Errorf("the oldest object is %s; %+v", first, u.Report())
	}
}

func TestRecoveredClusterKeepsTheFolderThatItHasWritten(t *testing.T) {
	for _, written := range []bool{false, true} {
		w := newWorld(t, 1)
		m, a := newMemoryStore()
		w.older = true
		first := w.catchUp(newUploader(a, w)).point
		w.recovery++
		if written { // by a build that did not switch folders
			first = format.Name{Generation: &format.Generation{ClusterFolder: testFolder, Number: 2, BeganMs: w.nowMs}}.Next(time.UnixMilli(w.nowMs), true)
			m.objects[first.String()] = must(must(format.NewWriter(testKeys)).Finish(first, &format.Header{Cluster: &format.Cluster{RecoveryNumber: 1}}, nil))
		}
		w.older = false
		w.catchUp(newUploader(a, w))
		if p := w.catchUp(newUploader(a, w)).point; (*p.Generation == *first.Generation) != written || (p.Generation.ClusterFolder == testFolder) != written {
			t.Errorf("%s follows %s", p, first)
		}
	}
}
