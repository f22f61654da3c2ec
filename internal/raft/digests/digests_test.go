package digests

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// follow applies an entry every 100 ms, up to the index last. A digest seems to take cost.
func follow(t *testing.T, began time.Time, first, last uint64, cost time.Duration) (indexes []uint64) {
	h, state := new(History), fsm.NewGroup(1)
	for index := first; index <= last; index++ {
		watch.Pause(t.Context(), 100*time.Millisecond)
		h.cost, state.Index = cost, index-1
		h.BeforeEntry(state, index, began.Add(time.Duration(index)*100*time.Millisecond))
	}
	for _, s := range h.Samples() {
		indexes = append(indexes, s.Index)
	}
	return indexes
}

func TestNodesSampleTheSameIndexes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Unix(1600, 0)
		fast, slow := follow(t, began, 1, 400, 0), follow(t, began, 133, 400, 7*time.Millisecond)
		if len(fast) != kept || fast[kept-1] != 399 || fast[kept-2] != 379 {
			t.Errorf("a node with a small state has samples at %v", fast)
		}
		if want := []uint64{132, 159, 239, 319, 399}; !slices.Equal(slow, want) {
			t.Errorf("a node that began later and hashes slowly has samples at %v, want %v", slow, want)
		}
	})
}

func TestReplayIsHashedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, state := new(History), fsm.NewGroup(1)
		for ; state.Index < 1000; state.Index++ {
			h.BeforeEntry(state, state.Index+1, time.Unix(int64(state.Index)*60, 0))
		}
		if got := h.Samples(); len(got) != 1 {
			t.Errorf("the samples are %v", got)
		}
	})
}
