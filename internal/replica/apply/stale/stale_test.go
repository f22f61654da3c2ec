package stale

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
)

const roundTrip = 20 * time.Millisecond

type busyBroker struct{ EndsBroker }

func (busyBroker) LogEnds(ctx context.Context, _ string, _ int32) (starts, ends map[int32]int64, err error) {
	watch.Pause(ctx, roundTrip)
	return nil, nil, ctx.Err()
}

func groupWith(topics uint64) []*fsm.Group {
	g := fsm.NewGroup(1)
	for id := range topics {
		g.Topics[id] = &fsm.Open{Topic: id, Total: 1}
	}
	return []*fsm.Group{g}
}

func TestTopicsShareTheirRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if _, err := Ahead(t.Context(), busyBroker{}, groupWith(300)); err != nil || time.Since(began) != roundTrip {
			t.Errorf("300 topics take %s in simulated time: %v", time.Since(began), err)
		}
	})
}

func TestEachTopicIsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := stall.WithTimeout(t.Context(), 2*roundTrip)
		defer cancel()
		if _, err := Ahead(ctx, busyBroker{}, groupWith(3*aheadAtOnce)); err != nil {
			t.Error(context.Cause(ctx))
		}
	})
}
