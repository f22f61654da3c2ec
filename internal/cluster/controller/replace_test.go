package controller_test

import (
	"context"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

// emptyThree gives node 3 of a running cluster an empty data_dir. It is started with as many topics on its
// broker as the number says.
func emptyThree(t *testing.T, othersAuto bool, before func(*clustertest.Rig)) (r *clustertest.Rig, said *logLines, topics *atomic.Int32, old string) {
	t.Helper()
	said, topics = new(logLines), new(atomic.Int32)
	r = clustertest.Running(t, func(cfg *clustertest.Config) {
		cfg.Auto.AutoReplace, cfg.Logger = othersAuto || cfg.Self == 3, hclog.New(&hclog.LoggerOptions{Output: said, Level: hclog.Warn})
		cfg.Auto.BrokerTopics = func(context.Context) (int, error) { return int(topics.Load()), nil }
	})
	r.Create(r.Members[1], "t", 3)
	old = r.Members[3].Node.Incarnation()
	r.Stop(3)
	if err := os.RemoveAll(r.DataDir(3)); err != nil {
		t.Fatal(err)
	}
	topics.Store(1)
	before(r)
	r.Start(3)
	return r, said, topics, old
}

const waitsToReplace = "does not replace a member automatically"

// Each obstacle alone keeps the old member in the cluster.
func TestEmptyNodeReplacesItsMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, said, topics, old := emptyThree(t, true, func(*clustertest.Rig) {})
		two := r.Members[2]
		waits := func(why string) {
			t.Helper()
			awaitLog(r, said, waitsToReplace, why)
			if got := awaitMember(r, r.Members[1], 3, "member"); got.Incarnation != old {
				t.Fatalf("replaced although %s", why)
			}
		}
		waits("the broker has topics")

		two.Broker.Set(announce.BrokerReport{})
		two.Applier.Edit(func() {
			two.Applier.Trouble[1] = []apply.PartitionStatus{{Topic: "t", Partition: 1, State: replicastate.Refused}}
		})
		for _, m := range []*clustertest.Member{r.Members[1], two} {
			r.Until("node 2 announces it", func() bool {
				a := m.Cluster.Announcements()[2]
				return a != nil && !a.Broker.Up && a.Groups[1].Table.Any(replicastate.Refused)
			})
		}
		topics.Store(0)
		waits("all other members must be healthy: node 2 has no broker")

		two.Broker.Set(announce.BrokerReport{Up: true, Since: time.Now()})
		waits("t/1 is refused on node 2")

		two.Applier.Edit(func() { clear(two.Applier.Trouble) })
		awaitLog(r, said, "replacing a member that came back with empty disks", "node=3")
		r.Until("the new node is a member", func() bool {
			return awaitMember(r, r.Members[1], 3, "member").Incarnation == r.Members[3].Node.Incarnation()
		})
		awaitVotes(r, r.Members[1], 3)
	})
}

func TestEmptyNodeIsNotReplacedByDefault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, said, topics, _ := emptyThree(t, false, func(*clustertest.Rig) {})
		topics.Store(0)
		awaitLog(r, said, waitsToReplace, "has recovery.replace: manual")
	})
}

// Another machine was given the id by mistake, while the member is down.
func TestEmptyNodeElsewhereReplacesNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, said, topics, _ := emptyThree(t, true, func(r *clustertest.Rig) { r.Peers[3] = "elsewhere:7400" })
		topics.Store(0)
		awaitLog(r, said, waitsToReplace, "but the empty node has a different address or role")
	})
}

// The witness has no broker that could be empty or healthy.
func TestEmptyNodesBesideAWitness(t *testing.T) {
	t.Parallel()
	for name, id := range map[string]int32{"a node": 2, "the witness": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := clustertest.Witnessed(t, func(cfg *clustertest.Config) {
					if cfg.Auto.AutoReplace = true; cfg.Self != 3 {
						cfg.Auto.BrokerTopics = func(context.Context) (int, error) { return 0, nil }
					}
				})
				r.Stop(id)
				if err := os.RemoveAll(r.DataDir(id)); err != nil {
					t.Fatal(err)
				}
				r.Start(id)
				r.Until("the new node can stand in", func() bool { return r.Members[id].Cluster.NotReadyReasons() == status.NotReadyReasons{} })
			})
		})
	}
}
