package apply

import (
	"errors"
	"os"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

func TestDurableByAge(t *testing.T) {
	t.Parallel()
	w := &world{edit: quickly}
	w.setUp(t, 1, func(c *Config) { trusting(c); c.TrustAfter = 400 * time.Millisecond })
	w.open(1, 1, "a", 0)
	w.local.setOutcome(func(broker.Append) outcome { return held })
	w.send(tpA, 1)
	w.dealt(1)
	<-time.After(50 * time.Millisecond) // its age counts from the acknowledgement
	begun := time.Now()
	w.local.setOutcome(nil)
	w.step()
	w.settled()
	w.based(1)
	if d := time.Since(begun); d < w.cfg.TrustAfter {
		t.Errorf("trusted after %s", d)
	}
}

// After a lost connection the broker may have lost unflushed batches. So batches count as
// applied from the next connection.
func TestLostConnectionRestartsTheAge(t *testing.T) {
	t.Parallel()
	w, g := flushingWorld(t)
	w.open(1, 1, "a", 0)
	w.settled()
	<-g.began
	w.send(tpA, 3)
	w.settled()
	w.broker.stop()
	f := w.applier.feeders[1]
	w.await("the lane lost its connection", func() bool { return f.checkpoints.invalidations.Load() > 0 })
	g.end <- nil
	for range 10 {
		w.applier.flusher.nudge()
		<-time.After(2 * time.Millisecond)
	}
	if got := w.logs[1].trusts(); len(got) > 0 {
		t.Fatalf("trusted up to %v, and nobody knows what the broker has", got)
	}
	w.broker.start()
	for range 20 {
		g.end <- nil
	}
	w.settled()
	w.based(1)
}

// After a power cut of all machines, every broker lacks what it had not flushed. The Raft log
// must still have it.
func TestPowerCutLosesNothing(t *testing.T) {
	t.Parallel()
	w, g := flushingWorld(t) // no peer, so only the log has it
	w.open(1, 1, "a", 0, 1)
	w.send(tpA, 5)
	w.settled()
	w.broker.stop()
	flushed := t.TempDir()
	if err := os.CopyFS(flushed, os.DirFS(w.broker.dir)); err != nil {
		t.Fatal(err)
	}
	w.broker.start()
	for range 50 { // every running flush ends
		g.end <- nil
	}
	w.settled()
	w.based(1)
	for len(g.end) > 0 { // no flush ends from here on
		if err := <-g.end; err != nil {
			t.Fatal(err)
		}
	}
	w.send(tpA, 20)
	w.send(tpB, 20)
	w.settled()
	w.stop()
	w.broker.stop()
	w.broker.wipe()
	if err := os.CopyFS(w.broker.dir, os.DirFS(flushed)); err != nil {
		t.Fatal(err)
	}
	w.broker.start()
	w.start()
	for range 50 {
		g.end <- nil
	}
	w.settled()
	w.paths(map[Path]uint64{PathReplay: 2, PathCopy: 0, PathWiped: 0})
	w.based(1)
}

// Pending checkpoints may be large, so only a few are kept.
func TestPendingCheckpointsAreBounded(t *testing.T) {
	t.Parallel()
	w, _ := flushingWorld(t)
	w.open(1, 1, "a", 0)
	most := 0
	for range 100 {
		w.send(tpA, 1)
		w.dealt(1)
		f := w.applier.feeders[1]
		f.checkpoints.pendingMu.Lock()
		most = max(most, len(f.checkpoints.pending))
		for i := range f.checkpoints.pending[1:] {
			if f.checkpoints.pending[i].index >= f.checkpoints.pending[i+1].index {
				t.Errorf("candidates are out of order")
			}
		}
		f.checkpoints.pendingMu.Unlock()
	}
	if most > maxPending {
		t.Errorf("%d candidates were kept", most)
	}
}

// While a topic is being deleted, the log keeps the entry that closed it.
func TestTopicDeletionHoldsTheCheckpointBack(t *testing.T) {
	t.Parallel()
	w := newTrustingWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.open(1, 2, "b", 0)
	w.send(tpA, 1)
	w.settled()
	w.based(1)
	before := w.applier.Status(1).CheckpointIndex
	lock, err := w.applier.topics.Hold(t.Context(), 1) // its name is locked
	if err != nil {
		t.Fatal(err)
	}
	w.closeTopic(1, 1)
	closed := w.heads[1].Index
	w.send(newA, 2)
	w.settledBut()
	for range 10 {
		w.applier.flusher.nudge()
		<-time.After(2 * time.Millisecond)
	}
	if got := w.applier.Status(1).CheckpointIndex; got >= closed {
		t.Fatalf("the base is at %d, and the topic closed at %d still stands (it was at %d)", got, closed, before)
	}
	lock.Release()
	w.based(1)
	if _, err := w.local.Topic(t.Context(), "a"); !errors.Is(err, broker.ErrNoTopic) {
		t.Errorf("the topic is still there: %v", err)
	}
}

// settledBut waits until the broker has everything, whatever else happens.
func (w *world) settledBut() {
	w.t.Helper()
	for _, tp := range w.partitions() {
		if err := w.visible(tp, w.end(tp)); err != nil {
			w.t.Fatal(err)
		}
	}
}

// A leader's snapshot replaces the log. Missing partitions are closed, new ones are opened, and
// the others get the batches that they lack.
func TestLeaderSnapshotReplacesTheLog(t *testing.T) {
	t.Parallel()
	for _, running := range []bool{true, false} {
		t.Run(map[bool]string{true: "while it runs", false: "while it is down"}[running], func(t *testing.T) {
			w := newTrustingWorld(t, 1, nil)
			w.group(0)
			w.restart()
			create := fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "a", Partitions: 1, Groups: 1})
			w.commit(0, create)
			w.open(1, 1, "a", 0, 1)
			w.open(1, 2, "b", 0)
			w.send(tpA, 5)
			w.send(newA, 5)
			w.settled()
			got := make(chan error, 2)
			w.applier.WhenVisible(tpA, 1000, func(err error) { got <- err })
			// This node skips entries that may truncate the batch, so it does not know which
			// batch has those offsets later.
			unsure, head := make(chan error, 2), w.heads[1].Index
			end := w.heads[1].Partitions[newA].NextOffset
			w.applier.WhenBatchVisible(newA, end+1, fsm.LogPosition{Index: head + 1}, func(err error) { unsure <- err })
			if !running {
				w.stop()
			}
			// Entries that this node never sees.
			data := func(cmds ...fsm.Command) []fsm.Command { return cmds }
			w.commitSilently(1, data(w.appendCmd(newA, 3, 10))...)
			w.commitSilently(1, fsm.Control(fsm.KindClose, fsm.Close{CatalogIndex: 10, Topic: 1, Name: "a"}))
			w.commitSilently(1, fsm.Control(fsm.KindOpen, fsm.Open{CatalogIndex: 11, Topic: 3, Name: "c", Total: 2, Partitions: []int32{0, 1}}))
			w.level = 11
			for _, n := range []int32{0, 1} {
				w.groups[fsm.TP{Topic: 3, Partition: n}] = 1
				delete(w.groups, fsm.TP{Topic: 1, Partition: n})
			}
			w.names[3] = "c"
			tpX := fsm.TP{Topic: 3, Partition: 1}
			w.commitSilently(1, w.appendCmd(tpX, 2, 10))
			w.logs[1].install(w.heads[1])
			w.commit(0, fsm.Control(fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: 1}))
			w.commit(0, fsm.Control(fsm.KindTopicClosed, fsm.TopicClosed{Topic: 1}))
			if !running {
				w.start()
			}
			if err := <-got; !errors.Is(err, ErrClosed) {
				t.Errorf("a waiter on a partition that is gone got %v", err)
			}
			if running {
				if err := <-unsure; !errors.Is(err, ErrSkipped) {
					t.Errorf("a waiter on a batch of the skipped entries got %v", err)
				}
				w.applier.WhenBatchVisible(newA, end+1, fsm.LogPosition{Index: head + 1}, func(err error) { unsure <- err })
				if err := <-unsure; !errors.Is(err, ErrSkipped) {
					t.Errorf("a late one got %v", err)
				}
			}
			w.send(newA, 2)
			w.send(tpX, 2)
			w.settled()
			w.await("the closed topic is gone from the broker", func() bool {
				_, err := w.local.Topic(t.Context(), "a")
				return errors.Is(err, broker.ErrNoTopic)
			})
			want := map[Path]uint64{PathCopy: 1, PathWiped: 1}
			if running {
				want[PathSnapshot] = 1
			}
			w.paths(want)
			w.restart()
			w.settled()
		})
	}
}

// A waiter may come before the feeder has read the partition's opening.
func TestWaiterComesBeforeTheFeeder(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2, nil)
	f := w.applier.feeders[2]
	f.mu.Lock() // the feeder waits
	w.open(2, 1, "a", 0)
	w.commit(2, w.appendCmd(tpA, 1, 10))
	got := make(chan error, 1)
	w.applier.WhenVisible(tpA, 1, func(err error) { got <- err })
	select {
	case err := <-got:
		t.Errorf("answered with %v before the feeder came", err)
	case <-time.After(50 * time.Millisecond):
	}
	f.mu.Unlock()
	if err := <-got; err != nil {
		t.Error(err)
	}
	f.mu.Lock()
	w.commit(2, w.appendCmd(tpA, 1, 10))
	w.applier.WhenVisible(tpC, 1, func(err error) { got <- err })
	f.mu.Unlock()
	if err := <-got; !errors.Is(err, ErrNotOpen) {
		t.Errorf("a partition that nobody opened: %v", err)
	}
}

// New topics, deleted topics and refused batches do not mean that the broker lost batches, so
// the checkpoint still moves.
func TestOtherTopicsDoNotRestartTheAge(t *testing.T) {
	t.Parallel()
	w := &world{edit: quickly}
	w.setUp(t, 1, func(c *Config) { trusting(c); c.TrustAfter = 300 * time.Millisecond })
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	want := w.heads[1].Index
	for id := uint64(2); w.applier.Status(1).CheckpointIndex < want; id++ {
		if id == 200 {
			t.Fatal("the base does not move while topics come and go")
		}
		w.open(1, id, "b", 0)
		tp := fsm.TP{Topic: id}
		w.send(tp, 1)
		if err := w.visible(tp, 1); err != nil {
			t.Fatal(err)
		}
		w.closeTopic(1, id)
		w.await("the topic is gone", func() bool { b, _ := w.applier.topics.Binding(id); return b.Gone })
	}
}
