package statesize

import (
	"sync"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// AdmitsBatch reports whether a leader may propose a batch. While the memory for producer state is full, only producers that the
// partition already knows may write. The check precedes the proposal, so the state machines need not agree on a limit.
func (m *Meter) AdmitsBatch(g Group, tp fsm.TP, s kafkawire.Sender) bool {
	full := m.producersFull.Load()
	if s.ID < 0 || !full && !m.refused.any.Load() {
		return true
	}

	known := false
	g.Read(func(state *fsm.Group) {
		p := state.Partitions[tp]
		known = p == nil || p.KnowsProducer(s.ID)
	})
	return known || m.refused.admits(tp, s, full)
}

const (
	// refusalsKept is how long a refusal is remembered. It covers the batches that the client had in flight when it was refused.
	refusalsKept = 10 * time.Second
	// maxRefusals bounds one generation of refusals.
	maxRefusals = 1 << 16
)

// refusals keeps a producer's batches in order if memory becomes available after one batch was refused, and before the next one
// arrives. The state machine cannot detect the gap, because it accepts any sequence from a producer that it may have evicted.
type refusals struct {
	any atomic.Bool

	mu           sync.Mutex       // guards what follows
	newer, older map[writer]int32 // the first refused sequence
	rotated      time.Time
}

type writer struct {
	tp    fsm.TP
	id    int64
	epoch int16
}

func (r *refusals) admits(tp fsm.TP, s kafkawire.Sender, full bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	w := writer{tp, s.ID, s.Epoch}
	first, refused := r.newer[w]
	if !refused {
		first, refused = r.older[w]
	}
	awaited := partlog.Position{Next: partlog.EpochSequence{Sequence: first}}
	if refused && s.Sequence != first && awaited.Precedes(partlog.EpochSequence{Sequence: s.Sequence}) {
		return false
	}

	if !full {
		delete(r.newer, w)
		delete(r.older, w)
		return true
	}

	if r.newer == nil || len(r.newer) >= maxRefusals {
		r.rotate()
	}
	r.newer[w] = s.Sequence
	r.any.Store(true)
	return false
}

func (r *refusals) rotate() {
	r.older = r.newer
	r.newer = make(map[writer]int32)
	r.rotated = time.Now()
}

func (r *refusals) expire() {
	r.mu.Lock()
	defer r.mu.Unlock()

	if time.Since(r.rotated) >= refusalsKept {
		r.rotate()
		r.any.Store(len(r.older) > 0)
	}
}
