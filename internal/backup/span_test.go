package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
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

// excludingCluster leaves the topic plain out while on is set.
type excludingCluster struct {
	*world
	on bool
}

func (e *excludingCluster) Catalog(ctx context.Context) (*Catalog, error) {
	c, err := e.world.Catalog(ctx)
	c.setOffsets(nil, func(topic string) bool { return e.on && topic == "plain" })
	return c, err
}

func TestTopicThatWasLeftOutReturnsWithoutAbortedRecords(t *testing.T) {
	for seed := range uint64(4) {
		w := newWorld(t, seed)
		_, a := newMemoryStore()
		cluster := &excludingCluster{world: w}
		var last format.Name
		w.simulate(func(*testing.T) {
			u := newUploader(a, cluster)
			for i := range 12 {
				cluster.on = i == 9
				w.steps(25)
				last = w.catchUp(u).point
			}
		})

		s, got, err := restored(t.Context(), a, w.lastPoint(a))
		at := format.TP{Topic: 1}
		if want := w.want(fsm.TP(at), s.Partitions[at].Start, last.TimeMs); err != nil || !slices.Equal(got[at], want) {
			t.Errorf("seed %d: got %v, %v, want %v", seed, got[at], err, want)
		}
	}
}

// Losses in quick succession are one mistake. Between others, the operator must choose.
func TestPointBeforeTheLoss(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemoryStore()
	choose := func() (*archive.Choice, error) {
		return a.Choose(t.Context(), archive.Selector{Topic: "plain", DefaultFolder: testFolder, InUse: archive.InUse{Topic: 1}})
	}
	var before format.Name
	deleteRecords := func(after time.Duration, partitions ...int32) {
		w.simulate(func(*testing.T) {
			u := newUploader(a, w)
			w.advanceTime(after)
			for i, n := range partitions {
				tp := fsm.TP{Topic: 1, Partition: n}
				w.write(tp, nil)
				if point := w.catchUp(u).point; i == 0 {
					before = point
				}
				w.logs[tp].start = w.logs[tp].end.Offset
				w.catchUp(u)
			}
		})
	}

	deleteRecords(0, 0, 1)
	if c, err := choose(); err != nil || c.Chain[len(c.Chain)-1].ID != before.ID {
		t.Fatalf("the point before the first deletion is not chosen: %v", err)
	}
	deleteRecords(20*time.Minute, 0)
	if _, err := choose(); err == nil || strings.Count(err.Error(), "--at 2") != 2 {
		t.Errorf("after another deletion: %v", err)
	}
}
