package apply

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"lockstep/internal/broker"
)

// serial returns a world whose broker is appended to in serial mode.
func serial(t *testing.T) *world {
	w := newWorld(t, 1, nil)
	w.local.appender.SetMode(broker.Serial)
	w.open(1, 1, "a", 0, 1)
	return w
}

// In serial mode, too, the broker has every batch once, whatever happens to one append.
func TestSerial(t *testing.T) {
	for name, f := range map[string]outcome{"lost before it was sent": lostBefore, "lost before the answer": lostAfter,
		"answered without an offset": silent, "not executed and answered without an offset": failed} {
		for _, n := range []int{1, 2, 6} {
			t.Run(fmt.Sprintf("%s/append %d", name, n), func(t *testing.T) {
				t.Parallel()
				w := serial(t)
				met := w.local.once(n, f)
				w.send(tpA, 12)
				w.send(tpB, 12)
				<-met
				w.settled()
				w.restart()
				w.send(tpA, 6)
				w.settled()
			})
		}
	}
}

func TestRandomFaultsSerial(t *testing.T) {
	for seed := range int64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			randomFaults(t, seed, broker.Serial)
		})
	}
}

// In serial mode a partition never has two outstanding batches.
func TestSerialHasOneBatchInFlight(t *testing.T) {
	w := serial(t)
	var mu sync.Mutex
	under, most := make(map[string]int), 0
	w.local.setOutcome(func(a broker.Append) outcome {
		mu.Lock()
		defer mu.Unlock()
		at := fmt.Sprint(a.Topic, a.Partition)
		under[at]++
		most = max(most, under[at])
		return held
	})
	w.send(tpA, 20)
	for sent := 0; sent < 20; {
		w.await("an append", func() bool { mu.Lock(); defer mu.Unlock(); return len(under) > 0 })
		mu.Lock()
		clear(under)
		mu.Unlock()
		sent++
		w.step()
	}
	w.local.setOutcome(nil)
	w.step()
	w.settled()
	if most != 1 {
		t.Errorf("%d appends of a partition were on their way at once", most)
	}
}

// If the broker appends a batch long after its connection was lost, the log has it twice. The
// next response shows that, and the partition is quarantined before anybody reads the repeat.
func TestSerialFindsALateAppend(t *testing.T) {
	t.Parallel()
	w := serial(t)
	w.send(tpA, 3)
	w.settled()
	met := w.local.once(1, zombie)
	w.send(tpA, 2)
	<-met
	if reason := w.quarantined(tpA); !strings.Contains(reason, "offset") {
		t.Error(reason)
	}
}

// If an attempt ends before it reads that an append's outcome is unknown, the next connection must
// still wait for a late append.
func TestDrainNotesAnUnknownOutcome(t *testing.T) {
	p := &pipe{l: &lane{a: &Applier{ctx: t.Context()}}, sent: 1, noLateAppends: true}
	at := &connection{sess: &faultySession{inner: new(broker.Session)}, results: make(chan broker.Result, 1)}
	at.results <- broker.Result{Err: broker.ErrConnLost}
	p.drain(at)
	if p.noLateAppends {
		t.Error("the next attach would not wait")
	}
}
