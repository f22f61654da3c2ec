package apply

import (
	"slices"
	"testing"

	"lockstep/fsm"
)

func (w *world) wantMissing(when string, due uint64, want ...fsm.TP) {
	w.t.Helper()
	if got, all := w.applier.Missing(1, due); all || !slices.Equal(got, want) {
		w.t.Errorf("%s: %v are missing (all: %v), want %v", when, got, all, want)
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
	if _, all := w.applier.Missing(1, newest+1); !all {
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
