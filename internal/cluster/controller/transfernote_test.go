package controller_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/raft/proposer"
)

// The third node hears from the successor sooner than from the leader.
func TestATransferIsNoLossForADistantNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := withDisks(t)
		r.Net.SetLength(1, 3, 20*time.Millisecond)

		if err := r.Members[1].Node.Catalog().Transfer(r.Ctx(), 2, "a test"); err != nil {
			t.Fatal(err)
		}
		r.Settle()

		if last := r.Members[3].Node.LeaderChanges()[0]; last.Unplanned || last.Why != "node 1 transferred leadership: a test" {
			t.Errorf("the change is %+v", last)
		}
	})
}

func TestASilentNodeHardlyDelaysATransfer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := withDisks(t)
		r.Net.Cut(1, 3, 1)
		defer r.Net.Cut(1, 3, -1)

		began := time.Now()
		err := r.Members[1].Node.Catalog().Transfer(r.Ctx(), 2, "a test")
		if took := time.Since(began); err != nil || took > 100*time.Millisecond {
			t.Errorf("the transfer took %s: %v", took, err)
		}
	})
}

func TestLeadershipEndsWhileATransferWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := withDisks(t)
		r.Net.Cut(1, 3, 1)
		defer r.Net.Cut(1, 3, -1)

		g, second := r.Members[1].Node.Catalog(), make(chan error, 1)
		time.AfterFunc(40*time.Millisecond, func() { second <- g.Transfer(t.Context(), 2, "the second") })
		if err := g.Transfer(r.Ctx(), 2, "the first"); err != nil {
			t.Error(err)
		}

		if err := <-second; !errors.Is(err, proposer.ErrNotLeader) {
			t.Errorf("the second transfer: %v, want it refused before Raft is asked", err)
		}
	})
}
