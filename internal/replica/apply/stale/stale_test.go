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

type busyBroker struct{ EndsBroker }

func (busyBroker) LogEnds(ctx context.Context, _ string, _ int32) (starts, ends map[int32]int64, err error) {
	watch.Pause(ctx, 20*time.Millisecond)
	return nil, nil, ctx.Err()
}

func TestEachTopicIsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := fsm.NewGroup(1)
		for id := range uint64(1000) {
			g.Topics[id] = &fsm.Open{Topic: id, Total: 1}
		}

		ctx, cancel := stall.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if _, err := Ahead(ctx, busyBroker{}, []*fsm.Group{g}); err != nil {
			t.Error(context.Cause(ctx))
		}
	})
}
