package apply

import (
	"strings"
	"testing"

	"lockstep/fsm"
)

func TestLargeStateHasFewPendingCheckpoints(t *testing.T) {
	f := newFeeder(&Applier{ctx: t.Context(), flusher: new(flusher)}, 1, nil)
	f.machine = fsm.NewGroup(1)
	f.machine.Topics[1] = &fsm.Open{Name: strings.Repeat("x", largeStateBytes)}
	for range maxPending {
		f.machine.Index++
		f.checkpoints.addBytes(1)
		f.addPending()
	}

	kept := f.checkpoints.pending
	if len(kept) != 3 || kept[0].index != 1 || kept[2].index != maxPending {
		t.Errorf("%d are kept; want three, with the oldest and the newest", len(kept))
	}
}
