package controller_test

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/testkit/clustertest"
)

// Node 3 loses its disks, and starts a cluster alone while the others are away. They meet, and then it stops.
func TestNoAutomationGivesUpAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var said logLines
		r := clustertest.Running(t, func(cfg *clustertest.Config) {
			cfg.Auto.ReapAfter, cfg.Auto.AutoReplace = reapSoon, true
			cfg.Auto.BrokerTopics = func(context.Context) (int, error) { return 0, nil }
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &said, Level: hclog.Warn})
		})
		r.Create(r.Members[1], "older", 1)
		old := r.Members[3].Node.Incarnation()
		startEmpty := func() {
			if err := os.RemoveAll(r.DataDir(3)); err != nil {
				t.Fatal(err)
			}
			r.Start(3)
		}

		r.Stop(1, 2, 3)
		r.EditNode = func(cfg *raftnode.Config) { cfg.Bootstrap.Founders = []int32{3} }
		startEmpty()
		r.Until("a catalog on node 3", func() bool { return r.Members[3].Node.FeatureLevel() > 0 })
		r.Create(r.Members[3], "younger", 1)

		r.EditNode = nil
		r.Start(1, 2)
		for _, m := range r.Members {
			r.Reports(m, "both clusters", func(s status.Cluster) bool {
				return slices.ContainsFunc(s.Problems, func(p string) bool {
					return status.TellsOfTwoClusters(p) && strings.Contains(p, "topic older") && strings.Contains(p, "topic younger")
				})
			})
		}

		r.Stop(3)
		awaitLog(r, &said, "cannot remove an unreachable member yet", "node 3 has topic younger")
		startEmpty()
		awaitLog(r, &said, waitsToReplace, "node 3 has topic younger")
		if got := awaitMember(r, r.Members[1], 3, "member"); got.Incarnation != old {
			t.Errorf("node 3 was replaced: %+v", got)
		}
	})
}
