package futures

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A Raft that is down still queues some requests. The bubble fails if a goroutine waits for one of them in the end.
func TestNothingWaitsForAnAbandonedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := raft.DefaultConfig()
		cfg.LocalID, cfg.LogOutput, cfg.BatchApplyCh = "1", io.Discard, true
		store := raft.NewInmemStore()
		_, network := raft.NewInmemTransport("")
		r, err := raft.NewRaft(cfg, new(raft.MockFSM), store, store, raft.NewInmemSnapshotStore(), network)
		if err == nil {
			err = r.Shutdown().Error()
		}
		if err != nil {
			t.Fatal(err)
		}

		for name, request := range map[string]func() raft.Future{"barrier": func() raft.Future { return r.Barrier(0) }, "verify": r.VerifyLeader} {
			abandoned := 0
			for range 40 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				if errors.Is(Await(ctx, request), context.DeadlineExceeded) {
					abandoned++
				}
				cancel()
			}
			if abandoned == 0 {
				t.Errorf("Raft has completed every %s, so this shows nothing", name)
			}
		}
	})
}
