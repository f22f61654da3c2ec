package backup

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
)

// Transactions and DeleteRecords go on, and generations follow each other. A span has every record that one of its points has, and
// none of a transaction that did not commit.
func TestSpanHasTheRecordsOfAllItsPoints(t *testing.T) {
	const plain = 1 // the id of the world's topic without compaction
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, seed)
			_, a := newMemoryStore()
			var points []format.Name
			w.simulate(func(*testing.T) {
				u := newUploader(a, w)
				for i := range 24 {
					w.steps(25)
					w.purge(fsm.TP{Topic: plain, Partition: w.rng.Int32N(2)})
					u.fullDue.Store(i%9 == 8)
					points = append(points, w.catchUp(u).point)
					w.advanceTime(time.Second)
				}
			})

			first := w.rng.IntN(8)
			last := points[len(points)-1]
			span := must(a.Span(t.Context(), plain, points[first].String(), last.String()))
			state := &format.State{Topics: map[uint64]format.Topic{plain: span.Last.Topics[plain]}, Partitions: maps.Clone(span.Last.Partitions)}
			for n, start := range span.Starts {
				at := format.TP{Topic: plain, Partition: n}
				state.Partitions[at] = format.Partition{Start: start, End: state.Partitions[at].End, FullyStored: true}
			}
			got := must(replayed(t.Context(), a, span.Sources, state))
			if len(got) != 2 || len(span.Sources) < 3 {
				t.Fatalf("%d partitions from %d generations", len(got), len(span.Sources))
			}

			for at, records := range got {
				committed := w.want(fsm.TP(at), 0, last.TimeMs)
				if i := slices.IndexFunc(records, func(r record) bool { return !slices.Contains(committed, r) }); i >= 0 {
					t.Errorf("%v has %v, which was not committed", at, records[i])
				}
				for _, point := range points[first:] {
					w.wantRecordsOf(a, point, at, records)
				}
			}
		})
	}
}

func (w *world) wantRecordsOf(a *archive.Archive, point format.Name, at format.TP, got []record) {
	w.t.Helper()
	g, p, err := must(a.List(w.t.Context(), "")).Find(point.String())
	if err != nil {
		w.t.Fatal(err)
	}
	start := must(a.State(w.t.Context(), must(g.Chain(p)))).Partitions[at].Start
	for _, r := range w.want(fsm.TP(at), start, point.TimeMs) {
		if !slices.Contains(got, r) {
			w.t.Fatalf("%v lacks %v, which the point %s has", at, r, point)
		}
	}
}
