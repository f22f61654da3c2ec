package clientview_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

func hasProblem(s status.Cluster, words string) bool {
	return slices.ContainsFunc(s.Problems(), func(p string) bool { return strings.Contains(p, words) })
}

// Clients see two nodes, but the witness counts as a replica while it follows and nobody is excused.
func TestWitnessIsCountedAndNotShown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		one := r.Members[1]
		for name, replicas := range map[string]int32{"all": 0, "three": 3, "two": 2} {
			if err := one.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: name, Partitions: 1, Replicas: replicas}); err != nil {
				t.Fatal(err)
			}
		}
		copies := func(what string, isr, inSync int) {
			t.Helper()
			r.Sees(one, what, func(s *clientview.Published) bool {
				for name, replicas := range map[string]int{"all": 3, "three": 3, "two": 2} {
					p := s.View.Topics.Named(name).Partitions[0]
					if p.Leader == 3 || len(p.Replicas) != 2 || slices.Contains(p.Replicas, 3) {
						t.Fatalf("clients see %+v", p)
					}
					if got, all := p.Copies(); p.Leader < 0 || len(p.ISR) != isr || got != inSync || all != replicas {
						return false
					}
				}
				return true
			})
		}
		copies("all in sync", 2, 3)
		if v := one.Cluster.View(); len(v.Nodes) != 2 || v.MaxReplicas() != 3 || v.Replicas != 3 || v.Controller == 3 {
			t.Errorf("clients see %+v", v)
		}
		r.Until("three voters in DescribeQuorum", func() bool { return len(one.Cluster.Quorum().Voters) == 3 })
		r.Stop(3)
		copies("the witness away", 2, 2)
		r.Start(3)
		r.Stop(2)
		copies("node 2 away", 1, 2)
		r.Excuse(2)
		copies("node 2 excused", 1, 1)
		r.Reports(one, "one copy", func(s status.Cluster) bool { return s.Nodes[1].Excused && hasProblem(s, "one copy: node 2 is excused") })

		two := r.Join(2, r.NewNode(2))
		two.Applier.Edit(func() { two.Applier.Stuck = map[uint32]uint64{0: 0, 1: 0, 2: 0} })
		two.Cluster.Open()
		if err := two.Node.Open(); err != nil {
			t.Fatal(err)
		}
		r.Sees(one, "node 2 again", func(s *clientview.Published) bool { return s.View.Nodes[1].Alive })
		copies("node 2 back, and still excused", 1, 1)
	})
}

// While the witness leads, clients are told no leader and no coordinator.
func TestWitnessServesNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		one, witness := r.Members[1], r.Members[3]
		r.Create(one, "t", 3)
		r.LetWitnessLead()
		r.Sees(one, "a catalog, and nobody who serves it", func(s *clientview.Published) bool {
			return s.View.CatalogReady && s.View.Coordinator == -1 && s.Leaders[0] == -1 && clustertest.Leads(s, "t", 0) == -1 && s.View.Controller == 1
		})
		r.Reports(one, "the reason", func(s status.Cluster) bool {
			return hasProblem(s, "group 0 has no leader that serves clients: the witness")
		})
		if witness.Cluster.GroupCoordinator() != nil {
			t.Error("the witness coordinates consumer groups")
		}
		r.Stop(2)
		r.Start(2)
		r.Sees(r.Members[2], "itself as the coordinator", func(s *clientview.Published) bool { return s.View.Coordinator == 2 })
	})
}

func TestStatusWithAWitness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		for _, m := range r.Members {
			r.Reports(m, "health", func(s status.Cluster) bool {
				w := s.Nodes[2]
				return s.Healthy && w.Witness && w.Broker.State == status.BrokerWitness && s.OneCopy == nil && s.LogWait == nil && s.Tolerance().Spare == 1
			})
		}
		r.Members[2].Broker.Set(announce.BrokerReport{})
		r.Reports(r.Members[3], "that the logs wait for node 2", func(s status.Cluster) bool {
			return s.LogWait != nil && s.LogWait.Node == 2 && hasProblem(s, "bring that broker up to date") && s.OneCopy == nil && s.Tolerance().Spare == 0
		})
		r.Stop(3)
		r.Reports(r.Members[1], "that the witness is away", func(s status.Cluster) bool {
			return hasProblem(s, "node 3 is unreachable") && s.Nodes[2].Broker.State == status.BrokerWitness
		})
	})
}

// A node that comes back without its disk leaves one copy.
func TestLostDiskIsOneCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Witnessed(t, nil)
		r.Stop(2)
		if err := os.RemoveAll(r.DataDir(2)); err != nil {
			t.Fatal(err)
		}
		r.Start(2)
		r.Reports(r.Members[1], "one copy", func(s status.Cluster) bool { return hasProblem(s, "one copy: node 2 is kept out") })
	})
}
