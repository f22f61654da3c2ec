package apply

import (
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/replicastate"
)

func (w *world) wantMissing(when string, due uint64, want ...fsm.TP) {
	w.t.Helper()
	st := w.applier.Status(1)
	table := replicastate.TableOf(st.States(due))
	got := slices.Collect(table.Select(func(s replicastate.State) bool { return !s.IsComplete() }).All())
	if table.Others != replicastate.Ready || !slices.Equal(got, want) {
		w.t.Errorf("%s: %v are missing, and the others are %s; want %v", when, got, table.Others, want)
	}
}

func TestNewTopicIsMissingOnlyOnceRecordsAreDue(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.broker.stop()
	w.open(1, 1, "a", 0, 1)
	created := w.heads[1].Index
	w.send(tpA, 3)
	w.dealt(1)
	newest := w.heads[1].Index

	w.wantMissing("just created", created-1)
	w.wantMissing("its records are due", newest, tpA)
	if others, _ := new(w.applier.Status(1)).States(newest + 1); others != replicastate.Behind {
		t.Error("nothing is missing of an entry that has not arrived")
	}

	w.broker.start()
	w.settled()
	w.await("a complete replica", func() bool { return len(w.applier.Status(1).Offline) == 0 })
	w.wantMissing("written", newest)
}

// The broker may come back empty.
func TestReplicaIsMissingUntilItIsCompared(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	due := w.heads[1].Index

	w.broker.stop()
	w.await("a lost connection", func() bool { return len(w.applier.Status(1).Offline) == 1 })
	w.wantMissing("without a connection", due, tpA)

	w.send(tpA, 1)
	w.dealt(1)
	w.wantMissing("with a newer batch queued", due, tpA)

	w.restart()
	w.dealt(1)
	w.wantMissing("after the node's restart", due, tpA)
}

func TestOnlyUnsettledLanesAreVisited(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0, 1, 2, 3, 4, 5, 6, 7)
	w.send(tpA, 3)
	w.settled()
	visited := func() []fsm.TP {
		w.applier.Status(1)
		partitions, _ := w.applier.Unsettled(1)
		return partitions
	}
	w.await("no lane to visit", func() bool { return len(visited()) == 0 })

	w.applier.Find(tpA).Quarantine("a test")
	if got := visited(); !slices.Equal(got, []fsm.TP{tpA}) {
		t.Errorf("%v are visited after one has changed", got)
	}
}
