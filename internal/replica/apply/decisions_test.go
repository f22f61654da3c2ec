package apply

import (
	"maps"
	"sync"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
)

// slowDecisions stores the decisions that were asked for, together, a moment after the first of them.
type slowDecisions struct {
	mu            sync.Mutex
	asked, stored map[partlog.Writer]bool
	written       chan struct{} // nil unless a write is due
	writes        int
}

func (d *slowDecisions) await(w partlog.Writer, _ fsm.TP, _ int64) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stored[w] {
		return nil
	}
	d.asked[w] = true
	if d.written == nil {
		d.written = make(chan struct{})
		time.AfterFunc(10*time.Millisecond, d.write)
	}
	return d.written
}

func (d *slowDecisions) write() {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.Copy(d.stored, d.asked)
	d.writes++
	close(d.written)
	d.written = nil
}

func TestMarkersOfACopyShareTheWriteOfTheirDecisions(t *testing.T) {
	t.Parallel()
	const transactions = 30
	w, _ := newFlatWorld(t, nil)
	w.start()
	w.endTransaction(1)
	for number := uint64(2); number <= transactions; number++ {
		w.write(number, 0)
		w.endTransaction(number)
	}
	w.settled()
	w.based(1)
	w.stop()
	w.played.do(func() { clear(w.played.logs) })

	d := &slowDecisions{asked: make(map[partlog.Writer]bool), stored: make(map[partlog.Writer]bool)}
	edit := w.edit
	w.edit = func(a *wired) {
		edit(a)
		a.AwaitDecision = d.await
	}
	w.start()
	w.servesAll()

	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.stored) != transactions || d.writes > transactions/2 {
		t.Errorf("%d of %d decisions were stored, in %d writes", len(d.stored), transactions, d.writes)
	}
}
