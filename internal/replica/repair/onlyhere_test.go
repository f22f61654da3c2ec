package repair

import (
	"slices"
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// quarantined is a replica that is not served.
type quarantined struct{ *memPartition }

func (quarantined) ServedEnd() (int64, bool) { return 0, false }

func (w *keyedWorld) onlyHere(p KeySource, stale bool) (offsets []int64) {
	w.t.Helper()
	found, err := w.c.OnlyHere(w.t.Context(), p, stale)
	if err != nil {
		w.t.Fatal(err)
	}

	for offset := range w.local.end {
		if found.Has(offset) {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

func TestGapOfAPeerCountsAsADeletionOnlyForTwoReasons(t *testing.T) {
	for _, c := range []struct {
		own, peer                 int
		served, stale, mismatches bool
		believed                  bool
	}{
		{own: weightNone, peer: weightConfirmed, stale: true, believed: true},
		{own: weightConfirmed, peer: weightConfirmed, served: true, believed: true},
		{own: weightNone, peer: weightIndependent, stale: true},
		{own: weightNone, peer: weightConfirmed, stale: true, mismatches: true},
		{own: weightConfirmed, peer: weightConfirmed},
		{own: weightIndependent, peer: weightConfirmed, served: true},
		{own: weightConfirmed, peer: weightIndependent, served: true},
	} {
		w := newVoters(t, replicaOf{nil, c.own}, replicaOf{[]int64{onlyValue}, c.peer})
		w.peers.peerTrusts[2] = trustReport{weight: c.peer, disputed: c.mismatches}

		var p KeySource = quarantined{w.p}
		if c.served {
			p = w.p
		}
		if got := w.onlyHere(p, c.stale); c.believed != (got == nil) || !c.believed && !slices.Equal(got, []int64{onlyValue}) {
			t.Errorf("%+v: offsets %v", c, got)
		}
	}
}

func TestConfirmedPeerWithAnOlderValueIsNotBelieved(t *testing.T) {
	w := newVoters(t, replicaOf{}, replicaOf{[]int64{onlyValue, newerValue}, weightConfirmed})
	if got := w.onlyHere(quarantined{w.p}, true); !slices.Equal(got, []int64{onlyValue, newerValue}) {
		t.Errorf("offsets %v", got)
	}
}

func TestOnlyHereHasLastRecordsAlone(t *testing.T) {
	// The local broker has not cleaned anything.
	w := newVoters(t, replicaOf{}, replicaOf{[]int64{onlyValue, tombstone, newerValue}, weightNone})
	w.local.become(w.full, w.full.end)
	if got := w.onlyHere(quarantined{w.p}, false); !slices.Equal(got, []int64{onlyValue, tombstone, newerValue}) {
		t.Errorf("beside a hole: offsets %v", got)
	}

	w = newVoters(t, replicaOf{}, replicaOf{})
	w.local.become(w.full, w.full.end)
	if got := w.onlyHere(quarantined{w.p}, false); got != nil {
		t.Errorf("beside a log that is only cleaned: offsets %v", got)
	}

	// The peer has the newer record beyond the local log's end.
	w.local.become(w.full, 2)
	if got := w.onlyHere(quarantined{w.p}, false); got != nil {
		t.Errorf("of a short log: offsets %v", got)
	}
}

func TestOnlyHereReadsPastDamageAndOtherWriters(t *testing.T) {
	w := newVoters(t, replicaOf{}, replicaOf{[]int64{onlyValue}, weightNone})
	w.put("kept")
	w.local.become(w.full, w.full.end)
	w.peers.logs[2].end = w.full.end

	damaged := slices.Clone(w.local.batches[1])
	damaged[len(damaged)-2]++
	foreign := slices.Clone(w.local.batches[8])
	kafkawire.SetProducer(foreign, 5, 0, 0)
	if partlog.Foreign(copyTP.Topic, foreign) == "" {
		t.Fatal("the batch is not foreign")
	}
	w.local.batches[1], w.local.batches[8] = damaged, foreign

	if got := w.onlyHere(quarantined{w.p}, false); !slices.Equal(got, []int64{1, onlyValue}) {
		t.Errorf("offsets %v", got)
	}
}

func TestTooManyOffsetsBecomeOneRange(t *testing.T) {
	var o Offsets
	for offset := range int64(maxOffsetRanges) {
		o.Add(10+2*offset, 11+2*offset)
	}

	if first, _ := o.First(); len(o.ranges) != 1 || first != 10 || !o.Has(8+2*maxOffsetRanges) || o.Has(9+2*maxOffsetRanges) {
		t.Errorf("%d ranges from offset %d", len(o.ranges), first)
	}
}
