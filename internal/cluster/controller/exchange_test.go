package controller_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/internal/testkit/clustertest"
)

// A peer's compacted log passes verification with any hole.
func TestExchangeWaitsForALastValueThatAPeerLacks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		m := r.Members[3]
		r.Create(m, "t", 3)
		for _, other := range r.Members {
			other.Applier.Edit(func() { other.Applier.Proofs = proofsOf(0, 0, 0) })
		}
		r.Settle()

		emptyLog := func(context.Context, string, int32) (int64, int64, error) { return 0, 0, nil }
		if err := m.Cluster.VerifyPeerReplicas(t.Context(), emptyLog); err != nil {
			t.Fatal(err)
		}

		m.Applier.Edit(func() { m.Applier.Replica.OnlyHere.Add(7, 8) })
		if err := m.Cluster.VerifyPeerReplicas(t.Context(), emptyLog); err == nil || !strings.Contains(err.Error(), "is missing the latest record of a key, at offset 7") {
			t.Errorf("the exchange may begin: %v", err)
		}
	})
}
