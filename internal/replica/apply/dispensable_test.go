package apply

import (
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
)

func (w *world) releaseEmpty() {
	w.t.Helper()
	if err := w.applier.ReleaseEmpty(w.t.Context(), 1); err != nil {
		w.t.Fatal(err)
	}
}

// A quarantine ends with its replica, whether or not another partition has created the topic again.
func TestWipedReplicaLeavesItsQuarantine(t *testing.T) {
	for name, more := range map[string][]fsm.TP{"one partition": nil, "all partitions": {tpB, tpC}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, _ := quarantinedWorld(t)
			for _, tp := range more {
				w.applier.lane(tp).startQuarantine(repair.CauseOutdated.Reasonf("offset 1"))
				w.quarantined(tp)
			}
			w.releaseEmpty()
			if got := w.applier.notes.Quarantines.OfTopic(1); len(got) != 1+len(more) {
				t.Fatalf("replicas with records were released: %v are left", got)
			}
			w.stop()
			w.broker.stop()
			w.broker.wipe()
			w.broker.start()
			w.start()
			for _, tp := range append(more, tpA) {
				w.quarantined(tp)
			}
			if more == nil {
				w.back(tpB)
			}
			w.await("the broker", func() bool { return w.applier.ReleaseEmpty(t.Context(), 1) == nil })
			for _, tp := range w.partitions() {
				w.back(tp)
			}
			w.settled()
			w.restart()
			w.settled()
		})
	}
}

// Another program's topic stays quarantined, also in its empty partitions.
func TestEmptyPartitionOfAForeignTopicStays(t *testing.T) {
	w, _ := quarantinedWorld(t)
	w.stop()
	if err := w.local.Admin.DeleteTopic(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	if _, err := w.local.Admin.CreateTopic(t.Context(), "a", 3, nil); err != nil {
		t.Fatal(err)
	}
	w.local.rawAppend(t, "a", 1, makeBatch(1, 5, 1))
	w.start()
	for _, tp := range w.partitions() {
		w.quarantined(tp)
	}
	w.releaseEmpty()
	if q, _ := w.applier.notes.Quarantines.Get(tpA); repair.CauseOf(q.Reason) != repair.CauseCorrupt {
		t.Errorf("the quarantine is now %+v", q)
	}
}

// A replica that stays empty is not released again and again. Like an outdated one, it has no say in
// the rebuilds of others.
func TestDispensableReplicas(t *testing.T) {
	w := newTrustingWorld(t, 1, nil)
	w.edit = func(a *wired) { quickly(a); a.ScrubWith(repair.ScrubConfig{Broker: w.local}) }
	w.restart()
	w.open(1, 1, "a", 0, 1, 2)
	w.send(tpA, 3)
	w.send(tpB, 3)
	w.settled()
	quarantine := func(tp fsm.TP, c repair.Cause) {
		w.applier.lane(tp).startQuarantine(c.Reasonf("offset 0"))
		w.quarantined(tp)
	}
	quarantine(tpA, repair.CauseCorrupt)
	quarantine(tpB, repair.CauseOutdated)
	quarantine(tpC, repair.CauseRefused)
	w.releaseEmpty()
	w.back(tpC)
	quarantine(tpC, repair.CauseRefused)
	w.releaseEmpty()
	if got := w.applier.notes.Quarantines.OfTopic(1); len(got) != 3 {
		t.Errorf("quarantined: %v", got)
	}
	if got := w.applier.Dispensable(t.Context(), 1); !slices.Equal(got, []int32{1, 2}) {
		t.Errorf("dispensable: %v", got)
	}
	for _, p := range w.applier.Verified(t.Context(), 1) {
		if p.Ready || p.Filling || p.Dispensable != (p.Partition > 0) {
			t.Errorf("%+v", p)
		}
	}
}
