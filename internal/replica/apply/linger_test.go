package apply

import (
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/replicastate"
)

// followerWorld is a follower with two partitions. Its lingering batches wait for an hour (newLocal). sent
// tells of each further append whether it may wait.
func followerWorld(t *testing.T) (w *world, tp, other fsm.TP, sent <-chan bool) {
	w = newWorld(t, 1, nil)
	w.open(1, 1, "a", 0, 1)
	tp, other = fsm.TP{Topic: 1}, fsm.TP{Topic: 1, Partition: 1}
	w.applier.AllowLinger(1, true)
	w.send(tp, 1)
	w.send(other, 1)
	w.settled()
	appends := make(chan bool, 100)
	w.local.setOutcome(func(a broker.Append) outcome {
		appends <- a.MayWait
		return pass
	})
	return w, tp, other, appends
}

// arrives waits until the broker has all of a partition, without asking for it.
func (w *world) arrives(tp fsm.TP) {
	w.t.Helper()
	w.await("the lingering batch reaches the broker", func() bool {
		end, _ := w.applier.Served(tp)
		return end == w.end(tp)
	})
}

func TestLingeringBatchesLeaveWhenSomebodyCares(t *testing.T) {
	for name, cause := range map[string]func(w *world, tp, other fsm.TP){
		"the node leads or stops": func(w *world, _, _ fsm.TP) { w.applier.AllowLinger(1, false) },
		"a waiter":                func(w *world, tp, _ fsm.TP) { w.applier.WhenVisible(tp, w.end(tp), func(error) {}) },
		"a follower read":         func(w *world, tp, _ fsm.TP) { w.applier.NoteFollowerRead(tp) },
		"is it visible":           func(w *world, tp, _ fsm.TP) { w.applier.Ready(tp, w.end(tp)) },
		"is it held":              func(w *world, tp, _ fsm.TP) { w.applier.BatchStatus(Batch{TP: tp, Offset: 1}, 0) },
		"a backlog":               func(w *world, tp, _ fsm.TP) { w.send(tp, maxLaneLingering) },
		"a log start": func(w *world, tp, _ fsm.TP) {
			w.commit(1, fsm.Control(fsm.KindLogStart, fsm.LogStart{TP: tp, Offset: w.end(tp)}))
		},
		"a flush": func(w *world, _, _ fsm.TP) {
			f := w.applier.feeders[1]
			f.mu.Lock()
			defer f.mu.Unlock()
			f.blocked(f.cursor, false)
		},
		"many entries": func(w *world, _, _ fsm.TP) {
			for range lingerEntries {
				w.commit(1)
			}
		},
		"another partition's request": func(w *world, _, other fsm.TP) {
			w.applier.NoteFollowerRead(other)
			w.send(other, 1)
		},
		"a batch that cannot be followed": func(w *world, tp, _ fsm.TP) {
			w.commit(1, fsm.AppendCommand(tp, makeBatchAt(1, 10, 1, time.Now().Add(-2*backlog.FenceHorizon).UnixMilli())))
			w.send(tp, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, tp, other, sent := followerWorld(t)
			w.send(tp, 1)
			if !<-sent {
				t.Fatal("a batch that nobody waits for does not linger")
			}
			w.await("the session has the lingering batch", func() bool { return w.local.queued.Load() == 3 })
			cause(w, tp, other)
			w.arrives(tp)
		})
	}
}

func TestAwaitedBatchesDoNotLinger(t *testing.T) {
	for name, cause := range map[string]func(w *world, tp fsm.TP){
		"the node leads":  func(w *world, _ fsm.TP) { w.applier.AllowLinger(1, false) },
		"a waiter":        func(w *world, tp fsm.TP) { w.applier.WhenVisible(tp, w.end(tp)+1, func(error) {}) },
		"a follower read": func(w *world, tp fsm.TP) { w.applier.NoteFollowerRead(tp) },
	} {
		t.Run(name, func(t *testing.T) {
			w, tp, _, sent := followerWorld(t)
			cause(w, tp)
			w.send(tp, 1)
			if <-sent {
				t.Error("an awaited batch may wait")
			}
		})
	}
}

// A waiter comes after the lane has decided, and before the session has the batch.
func TestWaiterOvertakesALingeringBatch(t *testing.T) {
	w, tp, _, _ := followerWorld(t)
	w.local.setOutcome(func(broker.Append) outcome {
		w.applier.WhenVisible(tp, 2, func(error) {})
		return pass
	})
	w.send(tp, 1)
	w.arrives(tp)
}

// A lane that ends waits for its responses, and so for its lingering batches.
func TestLingeringBatchOfADeletedTopic(t *testing.T) {
	w, tp, _, sent := followerWorld(t)
	w.send(tp, 1)
	<-sent
	l := w.applier.lane(tp)
	w.closeTopic(1, 1)
	w.await("the lane ends", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.condition.state == replicastate.Closed
	})
}

// A lane that keeps up shares its entries, and what that pins is counted. One that is behind copies.
func TestOnlyLanesThatAreBehindCopy(t *testing.T) {
	w, tp, other, _ := followerWorld(t)
	w.applier.AllowLinger(1, false)
	w.local.setOutcome(func(a broker.Append) outcome {
		if a.Partition == tp.Partition {
			return held
		}
		return pass
	})
	const large = 10000
	for range 4 * backlog.MaxInFlight {
		w.commit(1, w.appendCmd(tp, 1, 10), w.appendCmd(other, 1, large))
	}
	if err := w.visible(other, w.end(other)); err != nil {
		t.Fatal(err)
	}
	load := &w.applier.feeders[1].load
	if entries := load.Pinned.Load() / large; entries != 2*backlog.MaxInFlight {
		t.Errorf("the slow lane keeps %d entries in memory, want %d", entries, 2*backlog.MaxInFlight)
	}
	close(w.local.release)
	w.settled()
	if n := load.Memory(); n != 0 {
		t.Errorf("%d bytes stay counted", n)
	}
	if q := (backlog.Queue{Group: load}); q.MayShare(600, 1000) {
		t.Error("an entry is shared although memory is short")
	}
}

// A small batch that is copied must not keep a large entry in memory.
func TestBatchesDoNotKeepTheirEntryInMemory(t *testing.T) {
	entry := make([]byte, 1000)
	for _, tc := range []struct {
		size   int
		share  bool
		pinned int32
	}{{100, false, 0}, {100, true, 900}, {900, false, 100}} {
		var it backlog.Item
		it.Batch = entry[:tc.size]
		it.HoldIn(len(entry), tc.share)
		if shares := &it.Batch[0] == &entry[0]; shares != (tc.pinned > 0) || it.Pinned != tc.pinned {
			t.Errorf("%+v: shares %t, pins %d", tc, shares, it.Pinned)
		}
	}
}
