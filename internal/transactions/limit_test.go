package transactions_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

func TestRefusedIDMakesTheClusterUnhealthy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, func(c *clustertest.Config) { c.Transactions.MaxIDs = 1 })
		r.producer("a", time.Hour).write(1) // an id with an open transaction cannot make room

		second := &client{r: r, ID: "b", Producer: -1, Epoch: -1}
		second.connect(r.leader(fsm.CatalogGroup))
		codes := make(chan int16, 1)
		second.at.Cluster.Transactions.InitProducer(r.Ctx(), second.TransactionalProducer, time.Hour, func(_ int64, _, code int16) { codes <- code })
		r.is("a second id", <-codes, kerr.CoordinatorLoadInProgress)

		r.Reports(r.Members[2], "the limit, and nothing else", func(s status.Cluster) bool {
			return strings.Contains(s.FirstProblem(false), "transactions.max_ids") && s.FirstProblem(true) == ""
		})

		watch.Pause(t.Context(), watch.RecentFor)
		r.Reports(r.Members[2], "health", func(s status.Cluster) bool { return s.Healthy })
	})
}
