package backup

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/restore"
	"lockstep/internal/backup/store"
)

func someBackup(t *testing.T, a *archive.Archive) *world {
	w := newWorld(t, 3)
	u := newUploader(a, w)
	for range 4 {
		w.steps(60)
		w.catchUp(u)
	}
	return w
}

func TestEachObjectDamaged(t *testing.T) {
	if testing.Short() {
		t.Skip("long: damages every object in twelve ways")
	}

	for _, keys := range []format.Keys{testKeys, nil} {
		m, a := newMemoryStore()
		a.Keys = keys
		w := someBackup(t, a)
		intact := maps.Clone(m.objects)
		names := slices.Sorted(maps.Keys(intact))
		for i, name := range names {
			data := intact[name]
			flipped := func(at int) []byte { b := slices.Clone(data); b[at] ^= 0x10; return b }
			for how, damaged := range map[string][]byte{"missing": nil, "empty": {}, "cut": data[:len(data)-1], "halved": data[:len(data)/2],
				"longer": append(slices.Clone(data), 0), "swapped": intact[names[(i+1)%len(names)]], "version": flipped(5), "key": flipped(8),
				"salt": flipped(20), "length": flipped(33), "header": flipped(50), "last byte": flipped(len(data) - 1)} {
				if m.objects = maps.Clone(intact); how == "missing" && i == len(names)-1 {
					continue // the loss of this object cannot be detected
				}
				if m.objects[name] = damaged; damaged == nil {
					delete(m.objects, name)
				}
				w.checkDamage(a, name, fmt.Sprintf("%s, with %d keys", how, len(keys)))
			}
		}
	}
}

// checkDamage expects a report that names the object, intact points before it, and no wrong data from the points after it.
func (w *world) checkDamage(a *archive.Archive, name, how string) {
	t, ctx := w.t, w.t.Context()
	bad, _ := format.ParseName(name)
	number := fmt.Sprintf("/%010d-", bad.Number)
	if r := must(a.Verify(ctx, "", func(int64, int64, string) {})).Generations[0]; len(r.Problems) != 1 || !strings.Contains(r.Problems[0], number) || r.Last.After(bad.Time()) {
		t.Fatalf("%s %s: verify says %+v", name, how, r)
	}
	g := must(a.List(ctx, "")).Generations[0]
	for _, p := range g.Points {
		if p.Number != bad.Number-1 && p.ID != g.Points[len(g.Points)-1].ID {
			continue
		}
		chain, err := g.Chain(p)
		if err == nil {
			err = w.check(a, chain)
		}
		if err != nil && (p.Number < bad.Number || !archive.IsPermanent(err) || !strings.Contains(err.Error(), number)) {
			t.Fatalf("%s %s: point %d: %v", name, how, p.Number, err)
		}
	}
	last := g.Points[len(g.Points)-1]
	if c, err := a.Choose(ctx, archive.Selector{Topic: "plain"}); err == nil && c.Chain[len(c.Chain)-1].ID != last.ID {
		t.Fatalf("%s %s: an earlier point is taken without a word: %s", name, how, c.Chain[len(c.Chain)-1])
	}
	if c, err := a.Choose(ctx, archive.Selector{AcceptGaps: true}); err == nil {
		w.checkGaps(a, c)
	} else if bad.ID != last.ID {
		t.Fatalf("%s %s: nothing is restored with gaps: %v", name, how, err)
	}
}

func TestKeys(t *testing.T) {
	m, a := newMemoryStore()
	w := someBackup(t, a)
	for name, data := range m.objects {
		if strings.Contains(string(data), "plain") {
			t.Errorf("%s is readable", name)
		}
	}
	other := format.Keys{strings.Repeat("x", 32)}
	for _, keys := range []format.Keys{other, nil} {
		_, _, err := restore.MakePlan(t.Context(), &archive.Archive{Store: m, Keys: keys}, restore.Request{}, restore.Target{})
		if !errors.Is(err, format.ErrKey) {
			t.Errorf("with the keys %q: %v", keys, err)
		}
	}
	// Rotating the encryption key continues the same generation.
	a.Keys = slices.Concat(other, testKeys)
	w.steps(20)
	if o := w.catchUp(newUploader(a, w)); w.checkAll(a) < 5 || o.point.Generation.Number != 1 {
		t.Errorf("%+v", o)
	}
	// Anyone with write access to the store could plant an unencrypted backup.
	m, a = newMemoryStore()
	someBackup(t, &archive.Archive{Store: m})
	if _, _, err := restore.MakePlan(t.Context(), a, restore.Request{}, restore.Target{}); !errors.Is(err, format.ErrKey) {
		t.Errorf("a plain store with a key: %v", err)
	}
}

func TestChoiceOfThePoint(t *testing.T) {
	m, a := newMemoryStore()
	w := someBackup(t, a)
	u := newUploader(a, w)
	good := w.catchUp(u).point
	w.topics[1] = format.Topic{Name: "plain", Partitions: 2, Config: map[string]string{"retention.ms": "1000"}}
	configured := w.catchUp(u).point
	delete(w.topics, 1)
	w.catchUp(u)
	here := restore.Target{Folder: testFolder, Now: time.UnixMilli(w.nowMs).Add(time.Hour), Defaults: map[string]string{"cleanup.policy": "delete"}}
	plan := func(o restore.Request) string {
		p, _, err := restore.MakePlan(t.Context(), a, o, here)
		if err != nil {
			return err.Error()
		}
		return fmt.Sprint(p.Point, p.Topics[0].Config, p.Warnings)
	}
	expect := func(got string, want ...string) {
		t.Helper()
		for _, part := range want {
			if !strings.Contains(got, part) {
				t.Errorf("%s\nlacks %q", got, part)
			}
		}
	}
	expect(plan(restore.Request{Topic: "plain"}), configured.String(), "retention will delete about", "delete.retention.ms:86400000 retention.ms:1000")
	expect(plan(restore.Request{Topic: "plain", Config: map[string]string{"retention.ms": "-1"}}), "retention.ms:-1] [each broker needs")
	expect(plan(restore.Request{Topic: "plain", At: time.UnixMilli(1)}), "no point up to 1970", "the backup goes back to 2027")
	expect(plan(restore.Request{At: time.UnixMilli(1)}), "no complete point up to 1970", "the backup goes back to 2027")
	expect(plan(restore.Request{Topic: "other"}), `no point has a topic "other"`)
	w.create("plain", 1, nil)
	w.catchUp(u)
	expect(plan(restore.Request{Topic: "plain"}), "2 topics have had the name", "--at "+archive.FormatTime(configured.Time()))
	expect(plan(restore.Request{Topic: "plain", At: good.Time()}), good.String())
	events := must(a.Describe(t.Context(), "plain", "", "")).Topic.Events
	if len(events) != 4 || events[1].What != `configured: retention.ms="1000"` || !events[1].PreviousTime.Equal(good.Time()) || events[2].What != "deleted" {
		t.Errorf("%+v", events)
	}

	for name, data := range maps.Clone(m.objects) {
		m.objects[strings.Replace(name, "test-", "second-", 1)] = data
	}
	m.objects["notes.txt"] = []byte("x")
	expect(plan(restore.Request{}), "choose one with --cluster")
	expect(plan(restore.Request{Cluster: "test"}), testFolder)
	expect(plan(restore.Request{Cluster: "second"}), "was not written under this name")
	expect(plan(restore.Request{Topic: "table"}), testFolder)
	expect(plan(restore.Request{Topic: "other"}), "--cluster chooses among second-")
	expect(fmt.Sprint(must(a.Describe(t.Context(), "", "", "")).UnknownObjects), "notes.txt")
}

// racyListStore is a store whose first listing misses an object, as can happen if the object is written during the listing.
type racyListStore struct {
	*memoryStore
	missed *string
}

func (p racyListStore) List(ctx context.Context, folder string, visit func(string, int64)) error {
	defer func() { *p.missed = "" }()
	return p.memoryStore.List(ctx, folder, func(name string, size int64) {
		if name != *p.missed {
			visit(name, size)
		}
	})
}

func TestObjectThatAListingMissesIsNotLost(t *testing.T) {
	m, a := newMemoryStore()
	someBackup(t, a)
	missed := must(a.List(t.Context(), "")).Generations[0].Points[1].String()
	a.Store = racyListStore{m, &missed}
	if r := must(a.Describe(t.Context(), "", "", "")); r.Generations[0].Problems != nil {
		t.Error(r.Generations[0].Problems)
	}
}

var writeFixture = flag.Bool("write-fixture", false, "write testdata/version1, which must not exist: it is never written again")

// Every release must read format version 1. The fixture has open, aborted and committed transactions, compacted logs, and log
// start offsets inside batches.
func TestStoreOfVersion1(t *testing.T) {
	const dir = "testdata/version1"
	a := &archive.Archive{Store: store.NewDirectory(dir), Keys: testKeys}
	if *writeFixture {
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		someBackup(t, a).checkAll(a)
	}
	got := map[string]string{}
	g := must(a.List(t.Context(), "")).Generations[0]
	for _, p := range g.Points {
		s, records, err := restored(t.Context(), a, must(g.Chain(p)))
		if err != nil {
			t.Fatal(err)
		}
		got[fmt.Sprint(p.Number)] = fmt.Sprintf("%v %q", s.Topics, fmt.Sprint(s.Offsets[bankOffset]))
		for at, r := range records {
			got[fmt.Sprint(p.Number, " ", at)] = fmt.Sprint(r)
		}
	}
	text := must(json.MarshalIndent(got, "", " "))
	if *writeFixture {
		if err := os.WriteFile(dir+".json", text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if string(text) != string(must(os.ReadFile(dir+".json"))) {
		t.Errorf("the store gives\n%s", text)
	}
}
