package restore

import (
	"context"
	"errors"
	"testing"

	"lockstep/fsm"
)

// busyTopic is a topic in use whose producers may retry that many batches.
type busyTopic struct {
	InUse
	batches int
}

func (b busyTopic) PauseTopic(context.Context, uint64) (uint64, error) { return 1, nil }

func (b busyTopic) LastBatches(context.Context, uint64, uint64) (fsm.LastBatches, error) {
	return fsm.LastBatches{0: make([]fsm.AdoptedBatch, b.batches-1), 1: make([]fsm.AdoptedBatch, 1)}, nil
}

func TestTopicWithTooManyProducersStays(t *testing.T) {
	plan := &Plan{Merge: &Merge{InUse: 7}}
	r := &Restorer{cfg: Config{InUse: busyTopic{batches: fsm.MaxLastBatches}}}
	if err := r.checkProducers(t.Context(), plan); err != nil {
		t.Errorf("at the limit, the plan is refused: %v", err)
	}

	r.cfg.InUse = busyTopic{batches: fsm.MaxLastBatches + 1}
	if err := r.checkProducers(t.Context(), plan); !errors.Is(err, errTooManyProducers) {
		t.Errorf("above the limit, the plan gets %v", err)
	}
	if err := r.pauseAndDelete(t.Context(), plan, nil); !endsRestore(err) {
		t.Errorf("the producers have grown since the plan, and the restore continues after %v", err)
	}
}
