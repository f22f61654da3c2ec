package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/restore"
)

// checkGaps expects no wrong data, and every record of topic "plain" that is outside the gaps. It returns how many are missing.
func (w *world) checkGaps(a *archive.Archive, c *archive.Choice) (missing int) {
	w.t.Helper()
	p := c.Chain[len(c.Chain)-1]
	s, got, err := restored(w.t.Context(), a, c.Chain)
	if err != nil {
		w.t.Fatalf("with the gaps %v: %v", c.Gaps, err)
	}
	for at, records := range got {
		want := w.want(fsm.TP(at), s.Partitions[at].Start, p.TimeMs)
		if slices.ContainsFunc(records, func(r record) bool { return !slices.Contains(want, r) }) {
			w.t.Fatalf("a wrong point: %s, partition %v has\n%v, want\n%v", p, at, records, want)
		}
		for _, r := range want {
			if s.Topics[at.Topic].Config != nil || slices.Contains(records, r) {
				continue
			}
			missing++
			if !slices.ContainsFunc(c.Gaps, func(g archive.Gap) bool {
				return g.Topic == "" || g.TopicID == at.Topic && slices.ContainsFunc(g.Ranges, func(n archive.Range) bool {
					return n.Partition == at.Partition && n.First <= r.Offset && r.Offset <= n.Last
				})
			}) {
				w.t.Fatalf("a wrong point: %s lacks %v of partition %v, and names only %v", p, r, at, c.Gaps)
			}
		}
	}
	return missing
}

// pointsOfOneTopicEach returns the names of the full copy and of three points, which change "plain", "other" and "plain".
func pointsOfOneTopicEach(w *world, a *archive.Archive) (names []string) {
	other := fsm.TP{Topic: w.create("other", 1, nil)}
	u := newUploader(a, w)
	for _, tp := range []fsm.TP{other, plain, other, plain, plain} {
		w.write(tp, nil)
		names = append(names, w.catchUp(u).point.String())
	}
	return names
}

func TestLostObjectCostsOnlyItsTopics(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	names := pointsOfOneTopicEach(w, a)
	delete(m.objects, names[2])
	p, _, err := restore.MakePlan(t.Context(), a, restore.Request{Topic: "plain"}, restore.Target{})
	if err != nil || p.Point != names[4] || len(p.Gaps) != 0 {
		t.Fatalf("%+v, %v", p, err)
	}
	lost := w.logs[fsm.TP{Topic: 4}].items[1]
	gap := fmt.Sprintf("topic other may be missing the offsets %d to %d of partition 0, because object %s", lost.Base, lost.End()-1, names[2])
	for _, o := range []restore.Request{{Topic: "other"}, {}} {
		if _, _, err := restore.MakePlan(t.Context(), a, o, restore.Target{}); !errors.Is(err, format.ErrDamaged) || !strings.Contains(err.Error(), gap) || !strings.Contains(err.Error(), "--accept-gaps") {
			t.Errorf("%+v: %v", o, err)
		}
		o.AcceptGaps = true
		if p, _, err := restore.MakePlan(t.Context(), a, o, restore.Target{}); err != nil || p.Point != names[4] || !strings.Contains(p.Warnings[0], gap) {
			t.Errorf("%+v: %+v, %v", o, p, err)
		}
	}
	if missing := w.checkGaps(a, must(a.Choose(t.Context(), archive.Selector{AcceptGaps: true}))); missing != len(lost.records) {
		t.Errorf("%d records are missing, and the object had %d", missing, len(lost.records))
	}
}

// If two consecutive objects are lost, no copy of the first one's header remains.
func TestGapWithoutAHeader(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	names := pointsOfOneTopicEach(w, a)
	delete(m.objects, names[1])
	clear(m.objects[names[2]])
	for _, topic := range []string{"", "plain"} {
		if _, err := a.Choose(t.Context(), archive.Selector{Topic: topic}); !archive.IsPermanent(err) || !strings.Contains(err.Error(), "--accept-gaps") {
			t.Errorf("%q: %v", topic, err)
		}
		c := must(a.Choose(t.Context(), archive.Selector{Topic: topic, AcceptGaps: true}))
		if c.Chain[len(c.Chain)-1].String() != names[4] || !strings.Contains(c.Warnings[0], "any topic may be missing records") {
			t.Errorf("%q: %+v", topic, c)
		}
	}
	if w.checkGaps(a, must(a.Choose(t.Context(), archive.Selector{AcceptGaps: true}))) == 0 {
		t.Error("no record is missing")
	}
}

// An uploader was killed with several objects in flight, and a later object was stored while an earlier one was not.
func TestObjectStoredBeforeItsParentIsNotDamage(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	first := w.catchUp(newUploader(a, w)).point
	for range 100 {
		w.write(plain, nil)
	}
	notes := w.notes
	w.catchUp(newUploader(a, w))
	for _, p := range must(a.List(t.Context(), "")).Generations[0].Points {
		if p.Number > first.Number && p.Number != first.Number+2 {
			delete(m.objects, p.String())
		}
	}
	w.notes = notes
	for name, data := range m.objects { // its writer tag belongs to later notes
		if n, _ := format.ParseName(name); n.Number > first.Number {
			clear(data)
		}
	}
	u := newUploader(a, w)
	if p := w.catchUp(u).point; *p.Generation != *first.Generation || u.Report().Damage != nil {
		t.Errorf("%s, %+v", p, u.Report())
	}
	if r := must(a.Verify(t.Context(), "", func(int64, int64, string) {})); r.Generations[0].Problems != nil {
		t.Error(r.Generations[0].Problems)
	}
	w.nowMs += 2 * testKeep.Milliseconds()
	w.maintain(u)
	if len(must(a.List(t.Context(), "")).FailedUploads) != 0 {
		t.Error("it stays for ever")
	}
}

func TestPlanNamesNewerPoints(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	u := newUploader(a, w)
	first := w.catchUp(u).point
	w.write(plain, nil)
	w.down[1], w.down[2], u.cfg.readRetryDelay = true, true, 1
	u.round(t.Context())
	for want, wanted := range map[string]archive.Selector{
		"because they are missing some of plain: --incomplete": {},
		"because they are missing part of topic plain":         {Topic: "plain"},
		"skipped, as you asked":                                {Topic: "table", At: first.Time()},
	} {
		if c := must(a.Choose(t.Context(), wanted)); len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], want) {
			t.Errorf("%+v: %q", wanted, c.Warnings)
		}
	}
	if c := must(a.Choose(t.Context(), archive.Selector{Topic: "table"})); c.Warnings != nil {
		t.Errorf("for the newest point: %q", c.Warnings)
	}
}
