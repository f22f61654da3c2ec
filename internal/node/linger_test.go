package node

import (
	"context"
	"testing"

	"lockstep/internal/sys/watch"
)

func TestLingerOnlyWhileAnotherNodeLeads(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var leader watch.Value[int32]
	allowed := make(chan bool, 1)
	go passLeader(ctx, 1, &leader, func(follows, _ bool) { allowed <- follows })
	if <-allowed {
		t.Error("lingering batches without a leader")
	}
	for _, id := range []int32{2, 0, 1, 3} {
		leader.Set(id)
		if <-allowed != (id > 1) {
			t.Errorf("wrong with leader %d", id)
		}
	}
	stop()
	if <-allowed {
		t.Error("lingering batches on a node that stops")
	}
}
