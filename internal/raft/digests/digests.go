// Package digests keeps recent hashes (digests) of a Raft group's state machine, so that nodes can detect diverged state.
//
// Two digests are comparable only if they were taken at the same log index, and the nodes choose these indexes without exchanging
// messages. The leader stores its append time in every entry. A busy group is hashed before each entry whose append time begins a
// new period, and an idle group is hashed at its last entry.
package digests

import (
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
)

const (
	// minPeriod doubles until hashing takes at most one part in costShare of the time. The boundaries of a longer period are also
	// boundaries of all shorter periods, so nodes that have chosen different periods still have indexes in common.
	minPeriod = 2 * time.Second
	costShare = 1000

	kept = 16
)

// Sample is the digest of the state after all entries up to Index.
type Sample struct {
	Index  uint64 `json:"index"`
	Digest uint64 `json:"digest"`
}

// History has the newest samples of one state machine. The zero value is empty. Any goroutine may call its methods, but the
// state must not change during a call.
type History struct {
	mu      sync.Mutex
	samples []Sample // ascending

	hashed uint64        // fsm.Group.Index of the newest sample's state
	cost   time.Duration // of one digest

	appendedAt     time.Time // of the newest entry
	busyAt, idleAt time.Time // when BeforeEntry and WhileIdle last hashed the state
}

func (h *History) period() time.Duration {
	period := minPeriod
	for period < costShare*h.cost {
		period *= 2
	}
	return period
}

// BeforeEntry is called before the entry at index is applied to state.
func (h *History) BeforeEntry(state *fsm.Group, index uint64, appendedAt time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()

	period := h.period()
	previous := h.appendedAt
	h.appendedAt = appendedAt
	if appendedAt.UnixNano()/int64(period) == previous.UnixNano()/int64(period) {
		return
	}

	// A node that replays its log passes many periods quickly, so limit the rate by the local clock.
	if time.Since(h.busyAt) >= period/4 {
		h.busyAt = time.Now()
		h.add(state, index-1)
	}
}

// WhileIdle is called while no entries arrive. state has all entries up to index.
func (h *History) WhileIdle(state *fsm.Group, index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if !h.isHashed(state) {
		if time.Since(h.idleAt) < costShare*h.cost {
			return
		}
		h.idleAt = time.Now()
	}
	h.add(state, index)
}

func (h *History) isHashed(state *fsm.Group) bool {
	return len(h.samples) > 0 && h.hashed == state.Index
}

func (h *History) add(state *fsm.Group, index uint64) {
	newest := len(h.samples) - 1
	if newest >= 0 && h.samples[newest].Index >= index {
		return
	}

	sample := Sample{Index: index}
	if h.isHashed(state) {
		sample.Digest = h.samples[newest].Digest
	} else {
		began := time.Now()
		sample.Digest = state.Digest()
		h.hashed = state.Index
		h.cost = min(time.Since(began), 2*h.cost+time.Millisecond) // a pause of the process must not inflate the estimate
	}
	h.samples = append(h.samples[max(0, len(h.samples)+1-kept):], sample)
}

// Samples returns the samples in ascending order.
func (h *History) Samples() []Sample {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.samples)
}

// Clear drops the samples, because the state was replaced.
func (h *History) Clear() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.samples = nil
}
