package transactions_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
)

// The coordinator has a mistake in its file. The other two have room for a thousand ids.
func TestOneNodesLimitForgetsNoID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, func(c *clustertest.Config) {
			if c.Self == 1 {
				c.Transactions.MaxIDs = 1
			}
		})
		r.Until("node 1 coordinates", func() bool { return r.LeaderOf(fsm.CatalogGroup).ID == 1 })
		first := r.producer("a", time.Hour)
		r.producer("b", time.Hour)
		r.is("the older id", first.add(0), nil)
	})
}
