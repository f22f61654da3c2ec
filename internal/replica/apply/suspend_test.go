package apply

import (
	"errors"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/replicastate"
)

func (w *world) suspend(group uint32) {
	w.logs[group].suspended.Set(true)
	w.await("the lanes to end", func() bool { return w.applier.Status(group).Partitions == 0 })
}

// replaceState gives a suspended group an earlier state, at the present index, and resumes it.
func (w *world) replaceState(group uint32, encoded []byte) {
	state, err := fsm.DecodeGroup(encoded)
	if err != nil {
		w.t.Fatal(err)
	}
	state.Index = w.heads[group].Index
	w.heads[group] = state
	w.logs[group].SetCheckpoint(state.Index, state.Encode())
	w.logs[group].suspended.Set(false)
}

func TestSuspendedGroupIsNeitherWrittenNorServed(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0, 1)
	w.send(tpA, 2)
	w.settled()
	before := w.end(tpA)

	w.suspend(1)
	w.send(tpA, 1)
	w.send(tpB, 1)
	_, serves := w.applier.Served(tpA)
	others, _ := new(w.applier.Status(1)).States(1)
	if w.applier.Ready(tpA, 0) || serves || others != replicastate.Unknown || w.applier.Status(1).DurableIndex != 0 {
		t.Error("the replicas of a suspended group still count")
	}

	if err := w.applier.QuarantineDiverged(1, []fsm.TP{tpA}); err != nil {
		t.Fatal(err)
	}
	w.logs[1].suspended.Set(false)
	w.back(tpB)
	w.wantQuarantine(tpA, "other entries")
	if _, end, err := w.local.LogEnd(t.Context(), "a", 0); err != nil || end != before || !w.applier.Diverged(tpA) || w.applier.Diverged(tpB) {
		t.Errorf("the diverged replica ends at %d, want %d: %v", end, before, err)
	}
}

func TestTopicOfADivergedStateIsSavedAndFreesItsID(t *testing.T) {
	w := newWorld(t, 1, nil)
	store := newSavedStore(t)
	w.applier.SaveTo(store, w.local)
	right := w.heads[1].Encode()
	w.open(1, 1, "wrong", 0)
	w.send(tpA, 3)
	w.settled()
	written := w.end(tpA)

	w.suspend(1)
	if err := errors.Join(w.applier.QuarantineDiverged(1, []fsm.TP{tpA}), w.applier.SaveTopic(t.Context(), 1, "wrong", true)); err != nil {
		t.Fatal(err)
	}
	_, err := w.local.Topic(t.Context(), "wrong")
	if got, _ := store.Records(); got != written || !errors.Is(err, broker.ErrNoTopic) {
		t.Errorf("%d of %d records are saved, and looking the topic up gives %v", got, written, err)
	}

	w.replaceState(1, right)
	delete(w.want, tpA)
	w.open(1, 1, "a", 0)
	w.send(tpA, 1)
	w.settled()
}

func TestTopicThatADivergedStateDeletedIsCreatedAgain(t *testing.T) {
	w := newWorld(t, 2, nil)
	w.open(1, 1, "a", 0)
	w.open(2, 1, "a", 1)
	w.send(tpB, 2)
	w.settled()
	right := w.heads[1].Encode()

	w.closeTopic(1, 1)
	w.await("the deletion", func() bool {
		b, _ := w.applier.topics.Binding(1)
		return b.Gone
	})
	w.suspend(1)
	w.peer = &peerBroker{w: w}
	w.applier.fetcher = w.peer
	if err := w.applier.ReviveTopics(t.Context(), map[uint64]string{1: "a"}); err != nil {
		t.Fatal(err)
	}

	w.replaceState(1, right)
	w.groups[tpA] = 1
	w.send(tpA, 1)
	w.back(tpA)
	w.back(tpB)
}
