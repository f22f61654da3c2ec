package apply

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/internal/segment/staging"
	"lockstep/internal/testkit/stagingtest"
)

// loadingBroker is a playedBroker that loads the segment files in its log directory.
type loadingBroker struct {
	*playedBroker
	disk *stagingtest.Broker
	// silent makes it lose the response to a creation that has loaded batches.
	silent atomic.Bool
}

func (b *loadingBroker) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	info, err := b.local.CreateTopic(ctx, name, partitions, config)
	if err != nil {
		return info, err
	}

	loaded := false
	for n, found := range b.disk.OpenLogs(info) {
		b.do(func() {
			l := b.log(name, int32(n))
			l.start, l.end = found.Start, found.Start
			for _, batch := range found.Batches {
				l.end, loaded = batch.BaseOffset(), true
				l.store(slices.Clone(batch))
			}
		})
	}

	if loaded && b.silent.Swap(false) {
		return broker.TopicInfo{}, errors.New("the connection is lost")
	}
	return info, nil
}

func (b *loadingBroker) DeleteTopic(ctx context.Context, name string) error {
	b.disk.DeleteLogs(name)
	return b.playedBroker.DeleteTopic(ctx, name)
}

// wipedWorld has a topic of three partitions that its broker has lost. The checkpoint has passed the records of tpA and tpB.
// tpUnwritten has had none.
type wipedWorld struct {
	*world
	*twin
	loading     *loadingBroker
	quarantines uint64 // that the test has caused
}

var tpUnwritten = fsm.TP{Topic: 1, Partition: 2}

// newWipedWorld returns with the applier stopped.
func newWipedWorld(t *testing.T, patience time.Duration) wipedWorld {
	w := wipedWorld{loading: &loadingBroker{disk: stagingtest.NewBroker(t, 1)}}
	newPlayedWorld(t, func(played *world, c *Config) {
		w.world, w.twin = played, &twin{w: played, start: make(map[fsm.TP]int64), ends: make(map[fsm.TP]int64)}
		w.loading.playedBroker, w.loading.disk.Create = w.played, w.loading.CreateTopic

		area, err := staging.Open(t.Context(), staging.Config{Enabled: true, DataDir: c.DataDir, Broker: w.loading.disk, Logger: c.Logger})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = area.Close() })

		c.Broker, c.Segments, c.TrustAfter, c.CheckpointSpacing = w.loading, area, time.Millisecond, 1
		w.edit = func(a *wired) {
			quickly(a)
			a.after.load = patience
			a.CopyFrom(repair.CopyConfig{Peers: w.twin, Broker: w.loading, Method: 17})
		}
	})

	w.open(1, 1, "a", 0, 1, 2)
	w.send(tpA, 10)
	w.send(tpB, 10)
	w.settled()
	w.based(1)
	w.stop()

	if err := w.loading.DeleteTopic(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	w.played.do(func() { w.played.sent = nil })
	return w
}

// withhold lets the peer supply nothing of tpB, until the returned function is called.
func (w wipedWorld) withhold() (supply func()) {
	w.ends[tpB] = 0
	return func() {
		w.twin.mu.Lock()
		defer w.twin.mu.Unlock()
		delete(w.ends, tpB)
	}
}

func (w wipedWorld) staging() {
	w.t.Helper()
	w.await("tpA is staged, and tpB waits", func() bool {
		p := w.applier.CopyProgress()
		return len(p.Partitions) == 1 && p.Partitions[0].Reason != "" && p.TotalBytes > 500
	})
}

// wantLoaded waits for the end, and checks how many batches went by Produce.
func (w wipedWorld) wantLoaded(produced int) {
	w.t.Helper()
	w.settled()
	w.await("no file is left", func() bool { return len(w.cfg.Segments.Keys()) == 0 })
	w.paths(map[Path]uint64{PathQuarantine: w.quarantines})

	w.played.do(func() {
		if got := len(w.played.sent); got != produced {
			w.t.Errorf("%d batches went by Produce, want %d: %+v", got, produced, w.cfg.Segments.Status())
		}
	})
}

func TestWipedBrokerIsLoaded(t *testing.T) {
	t.Parallel()
	for _, silent := range []bool{false, true} {
		w := newWipedWorld(t, time.Hour)
		w.loading.silent.Store(silent)
		w.send(tpA, 2)
		w.send(tpUnwritten, 3)

		w.world.start()
		w.wantLoaded(5)
	}
}

// tpUnwritten has nothing to copy, but must wait with the others.
func TestLoadHoldsBackNoEntries(t *testing.T) {
	t.Parallel()
	w := newWipedWorld(t, time.Hour)
	supply := w.withhold()
	w.logs[1].limit = 16 << 10
	w.world.start()
	w.staging()

	for range 2 {
		w.send(tpA, 1)
		w.commit(1, w.appendCmd(tpUnwritten, 1, 3<<10))
		w.await("the checkpoint passes the load", func() bool { return w.applier.Status(1).CheckpointIndex == w.heads[1].Index })
		if s := w.applier.Status(1); s.DurableIndex != 0 || w.applier.Ready(tpUnwritten, 0) {
			t.Errorf("the broker is said to have what it lacks: %+v", s)
		}
		w.restart()
	}

	supply()
	w.wantLoaded(4)
}

func TestPartitionWithoutAPeerDoesNotHoldUpTheLoad(t *testing.T) {
	t.Parallel()
	w := newWipedWorld(t, 100*time.Millisecond)
	supply := w.withhold()
	w.world.start()

	if err := w.visible(tpA, w.end(tpA)); err != nil || w.applier.Ready(tpB, 0) {
		t.Fatalf("tpA is not served, or tpB is: %v", err)
	}
	supply()
	w.wantLoaded(10)
}

// The partitions do not notice the peer's return at the same moment.
func TestLoadWaitsForALatePeer(t *testing.T) {
	if testing.Short() {
		t.Skip("long: it outlasts a load's patience")
	}
	t.Parallel()
	const patience = 2 * time.Second
	w := newWipedWorld(t, patience)
	supply := w.withhold()
	w.ends[tpA] = 0
	w.world.start()
	w.await("both have waited too long", func() bool {
		p := w.applier.CopyProgress().Partitions
		return len(p) == 2 && time.Since(p[0].Started) > patience+time.Second/2
	})

	w.twin.mu.Lock()
	delete(w.ends, tpA)
	w.twin.mu.Unlock()
	repairLane{w.applier.lane(tpA)}.Reconnect("it asks at once")
	w.staging()

	supply()
	repairLane{w.applier.lane(tpB)}.Reconnect("it asks at once")
	w.wantLoaded(0)
}

func TestLoadWaitsForTheEndOfAQuarantine(t *testing.T) {
	t.Parallel()
	w := newWipedWorld(t, time.Hour)
	supply := w.withhold()
	w.world.start()
	w.staging()

	w.applier.lane(tpB).startQuarantine(repair.CauseOutdated.Reasonf("offset 1"))
	w.quarantined(tpB)
	w.quarantines++
	began := time.Now()
	w.await("the load has seen it", func() bool { return time.Since(began) > time.Second/2 })

	supply()
	w.releaseEmpty()
	w.await("the quarantine ends", func() bool { return !w.applier.lane(tpB).isQuarantined() })
	w.wantLoaded(0)
}

func TestLoadNeverDeletesRecords(t *testing.T) {
	t.Parallel()
	w := newWipedWorld(t, time.Hour)
	supply := w.withhold()
	w.world.start()
	w.staging()

	// A lane that connects later finds the record itself, and the load then waits out its patience.
	if err := w.visible(tpUnwritten, 0); err != nil {
		t.Fatal(err)
	}

	w.played.do(func() { w.played.log("a", tpUnwritten.Partition).store(makeBatch(1, 10, 1)) })
	supply()
	w.wantQuarantine(tpUnwritten, "foreign-write")
	if err := w.visible(tpB, w.end(tpB)); err != nil || len(w.played.batches("a", tpUnwritten.Partition)) != 1 {
		t.Errorf("another program's record is gone, or the copy has not ended: %v", err)
	}
}

func TestDeletedTopicLeavesNoStagedFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("long: it waits for a sweep")
	}
	t.Parallel()
	w := newWipedWorld(t, time.Hour)
	w.withhold()
	w.world.start()
	w.staging()

	w.closeTopic(1, 1)
	w.wantLoaded(0)
}
