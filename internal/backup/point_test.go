package backup

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/repair"
	"lockstep/internal/watch"
	"lockstep/kafkawire"
)

var seeds = flag.Uint64("seeds", 4, "how many worlds TestEveryPointIsRight runs")

// Transactions, retention and the cleaners go on at every step. Uploaders die, two run at once, brokers
// are down, and the store fails before and after it has taken an object.
func TestEveryPointIsRight(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, seed)
			m, a := newMemory()
			w.simulate(func(t *testing.T) {
				m.fail = func() error {
					if w.rng.IntN(25) == 0 {
						return errAway
					}
					return nil
				}
				uploaders := []*Uploader{newUploader(a, w), newUploader(a, w)}
				for range 25 {
					w.busy, w.down = []int{0, 1, 12}[w.rng.IntN(3)], map[int32]bool{w.rng.Int32N(8): true}
					w.steps(w.rng.IntN(30))
					i := w.rng.IntN(5) / 4
					switch w.rng.IntN(12) {
					case 0:
						uploaders[i] = newUploader(a, w)
					case 1:
						uploaders[i].fullDue.Store(true)
					}
					uploaders[i].round(t.Context())
				}
				m.fail, w.down = func() error { return nil }, nil
				w.settle(uploaders[0])
			})
			if n := w.checkAll(a); n < 3 {
				t.Errorf("only %d points are complete", n)
			}
		})
	}
}

func TestNothingIsWrittenOrReadWhileNothingChanges(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemory()
	w.steps(100)
	first := w.settle(newUploader(a, w))
	objects, reads := len(m.objects), w.reads
	w.nowMs += 3 * testKeep.Milliseconds()
	if next := w.settle(newUploader(a, w)); next.point.String() != first.point.String() || len(m.objects) != objects || w.reads != reads {
		t.Errorf("the next uploader names %s after %s, with %d more objects and %d reads", next.point, first.point, len(m.objects)-objects, w.reads-reads)
	}
}

func TestClusterWithoutTopicsWritesNothing(t *testing.T) {
	w := newWorld(t, 1)
	clear(w.topics)
	m, a := newMemory()
	if o := w.settle(newUploader(a, w)); o.point.Number != 0 || len(m.objects) != 0 {
		t.Errorf("%+v, %d objects", o, len(m.objects))
	}
}

var plain = fsm.TP{Topic: 1}

func TestRetentionThatPassesTheUploaderIsCounted(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemory()
	u := newUploader(a, w)
	w.write(plain, nil)
	w.settle(u)
	stored := w.logs[plain].end.Offset
	for range 5 {
		w.write(plain, nil)
	}
	w.logs[plain].start = stored + 4
	w.settle(u)
	if w.checkAll(a); u.Report().Unstored != 4 {
		t.Errorf("%+v", u.Report())
	}
}

// One broker has other records than those that were committed, with checksums that fit.
func TestWrongBrokerIsNotBelieved(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemory()
	w.simulate(func(t *testing.T) {
		u := newUploader(a, w)
		w.write(plain, nil)
		w.settle(u)
		w.lie = func(node int32, s *repair.Stretch) {
			if b, _, err := kafkawire.ParseBatch(s.Batches); err == nil && node == 1 {
				b[len(b)-2] ^= 1
				kafkawire.StampInPlace(b, b.ProducerID(), b.ProducerEpoch(), b.BaseSequence())
			}
		}
		w.write(plain, nil)
		w.down[2] = true
		if o := u.round(t.Context()); o.complete || !strings.Contains(u.Report().Problem, "plain/0: the batches of node 1 are not those") {
			t.Errorf("%+v, %+v", o, u.Report())
		}
		w.down[2] = false
		watch.Pause(t.Context(), time.Minute)
		w.settle(u)
	})
	w.checkAll(a)
}

// The log has the same end again, and other records: all nodes were restored from copies of their disks.
func TestLogThatWentBackIsReadAgain(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemory()
	u, brief := newUploader(a, w), fsm.TP{Topic: 2}
	before := *w.logs[brief]
	w.write(brief, nil)
	w.settle(u)
	*w.logs[brief] = before
	w.write(brief, nil)
	w.settle(u)
	if err := w.check(a, must(archive.ForAll(must(a.List(t.Context(), "")).Generations, time.Time{}, true))); err != nil {
		t.Error(err)
	}
}

// unreadable is a world in which one partition cannot be read.
type unreadable struct{ *world }

func (w unreadable) Read(ctx context.Context, node int32, tp fsm.TP, from int64) (repair.Stretch, error) {
	if tp == plain {
		<-ctx.Done()
		return repair.Stretch{}, ctx.Err()
	}
	return w.world.Read(ctx, node, tp, from)
}

func TestUnreadablePartitionHoldsUpNoOther(t *testing.T) {
	w := newWorld(t, 1)
	_, a := newMemory()
	w.simulate(func(t *testing.T) {
		w.write(plain, nil)
		for range 10 {
			w.write(fsm.TP{Topic: 3}, nil)
		}
		u := newUploader(a, unreadable{w})
		for range 2 { // the first has spent its time on that one
			u.round(t.Context())
		}
		generations := must(a.List(t.Context(), "")).Generations
		if _, err := archive.ForAll(generations, time.Time{}, true); err == nil || !strings.Contains(u.Report().Problem, "plain/0") {
			t.Errorf("%v, %+v", err, u.Report())
		}
		if _, _, err := a.ForTopic(t.Context(), generations, "plain", time.Time{}); err == nil {
			t.Error("half a topic can be restored")
		}
		if _, _, err := a.ForTopic(t.Context(), generations, "table", time.Time{}); err != nil {
			t.Error(err)
		}
	})
	w.checkAll(a)
}

func TestStateIsReadFromTheLastFullPoint(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemory()
	u := newUploader(a, w)
	for range format.FullEvery + 2 {
		w.write(plain, nil)
		w.settle(u)
	}
	chain := must(archive.ForAll(must(a.List(t.Context(), "")).Generations, time.Time{}, true))
	if err := w.check(a, chain); err != nil {
		t.Fatal(err)
	}
	clear(m.objects[chain[format.FullEvery-1].String()])
	if s, err := a.State(t.Context(), chain); err != nil || len(s.Topics) != 3 || len(s.Partitions) != 4 {
		t.Errorf("%+v, %v", s, err)
	}
}
