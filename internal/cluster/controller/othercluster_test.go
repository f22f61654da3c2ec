package controller_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/finding"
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
				return slices.ContainsFunc(s.Shown(), func(f finding.Finding) bool {
					return f.Kind == finding.TwoClusters && strings.Contains(f.What, "topic older") && strings.Contains(f.What, "topic younger")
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

// emptyBroker makes a node read its logs at its start, so that it knows its cluster without a majority.
type emptyBroker struct{ raftnode.LocalBroker }

func (emptyBroker) Ahead(context.Context, []*fsm.Group, bool) (string, error) { return "", nil }

func (emptyBroker) Objection(context.Context, bool) (string, error) { return "", nil }

// Node 3 is no founder of the younger cluster. It calls once, and is switched off for good.
func TestDiscardANodeThatTheCatalogLacks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Create(r.Members[1], "older", 1)
		r.Stop(1, 2, 3)
		if err := errors.Join(os.RemoveAll(r.DataDir(1)), os.RemoveAll(r.DataDir(2))); err != nil {
			t.Fatal(err)
		}

		r.EditNode = func(cfg *raftnode.Config) { cfg.Bootstrap.Founders, cfg.Broker = []int32{1, 2}, emptyBroker{} }
		r.Start(1, 2)
		r.Until("a catalog", func() bool { return r.Members[1].Node.FeatureLevel() > 0 })
		r.Start(3)
		two := func(s status.Cluster) bool {
			return slices.ContainsFunc(s.Findings, func(f finding.Finding) bool { return f.Kind == finding.TwoClusters })
		}
		r.Until("both have a note", func() bool {
			return r.Members[1].Node.RejectedPeers()[3].Kind == finding.TwoClusters && r.Members[2].Node.RejectedPeers()[3].Kind == finding.TwoClusters
		})
		r.Stop(3)
		r.Settle() // a message that is still on its way would renew the note

		if warnings, err := r.Members[1].Cluster.DiscardNode(r.Ctx(), 3); err != nil || len(warnings) > 0 {
			t.Fatalf("%q, %v", warnings, err)
		}
		r.Stop(2)
		r.Start(2)
		for _, m := range r.Members {
			r.Reports(m, "one cluster", func(s status.Cluster) bool { return !two(s) })
			if rejected := m.Node.RejectedPeers(); len(rejected) > 0 {
				t.Errorf("node %d rejects %v", m.ID, rejected)
			}
		}
	})
}
