package proposer

import (
	"testing"
	"time"

	"lockstep/fsm"
)

// afterMergedEntry returns a rig that has committed five batches as one, which the broker lacks. They arrived gap apart.
func afterMergedEntry(t *testing.T, brokerTimeout, gap time.Duration) *brokerRig {
	r := newBrokerRig(t)
	r.b.busy.brokerTimeout = brokerTimeout
	r.small("a")
	r.commit(0)

	first := time.Now().Add(-time.Second)
	for i, name := range []string{"b", "c", "d", "e", "f"} {
		b := r.batch(name, 0, 10)
		b.Proposed = first.Add(time.Duration(i) * gap)
		r.send(0, b)
	}
	(<-r.stored)()
	r.commit(5)
	return r
}

// Batches that have merged only because they waited long do not make the next entry wait too.
func TestOneWaitDoesNotCauseTheNext(t *testing.T) {
	r := afterMergedEntry(t, time.Hour, 2*busyGap)
	r.send(1, r.batch("other", 0, 10))
	r.commit(0)
}

// After an entry with many small batches, other partitions wait for the broker, but not for long.
func TestBusyGroupWaitsForTheBroker(t *testing.T) {
	for _, timeout := range []time.Duration{time.Hour, brokerTimeout} {
		r := afterMergedEntry(t, timeout, busyGap/2)
		r.send(1, r.batch("other", 0, 10))
		if stored := <-r.stored; timeout == time.Hour {
			r.none("the broker lacks the merged batch")
			stored()
		}
		r.commit(0)
	}
}

// Only much data in transactions makes a group's entries wait for the CPU, and not for long after it.
func TestHeavyTransactionsLinger(t *testing.T) {
	t.Parallel()
	entry := func(kind fsm.Kind, bytes int) []*proposal {
		return []*proposal{{cmd: fsm.Command{Kind: kind, Body: make([]byte, bytes)}}}
	}
	var r busyGroup
	begin := time.Now()
	for _, c := range []struct {
		what  string
		entry []*proposal
		after time.Duration
		want  bool
	}{
		{"a small transaction", entry(fsm.KindAppendInTransaction, 1000), 0, false},
		{"a large plain batch", entry(fsm.KindAppend, heavyBytes), 0, false},
		{"a large transaction", entry(fsm.KindAppendInTransaction, heavyBytes), 0, true},
		{"a small entry behind it", entry(fsm.KindAppendInTransaction, 1000), heavyFor / 2, true},
		{"a small entry much later", entry(fsm.KindAppendInTransaction, 1000), 2 * heavyFor, false},
	} {
		s := r.transactionLinger(c.entry, begin.Add(c.after))
		if (s != nil) != c.want {
			t.Errorf("%s lingers: %v", c.what, s != nil)
		}

	}
}
