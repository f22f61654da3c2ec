package clientview_test

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// Until a group has a topic's new settings, the previous ones apply to its partitions.
func TestPreviousSettings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		c := r.Members[1].Cluster
		r.LevelIs(r.Members[1], fsm.FeatureLevel) // below that level no topic stops being compacted
		if err := c.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "a", Partitions: 1, Config: map[string]string{"cleanup.policy": "compact"}}); err != nil {
			t.Fatal(err)
		}
		now := *r.Members[1].Node.TopicNamed("a")
		if c.PreviousSettings(&now) != nil {
			t.Error("nothing is on its way, and something held before")
		}
		r.Holds(r.Members[1], now.Groups[0], "the topic", func(g *fsm.Group) bool { return g.Topics[now.ID] != nil })
		now.Revision++
		before := c.PreviousSettings(&now)
		if config, still := before(0); !still || config["cleanup.policy"] != "compact" {
			t.Errorf("before the group has them: %v, %t", config, still)
		}
		if err := c.AlterTopicConfig(r.Ctx(), "a", func(map[string]string) (map[string]string, error) {
			return map[string]string{"cleanup.policy": "delete"}, nil
		}); err != nil {
			t.Fatal(err)
		}
		r.Holds(r.Members[1], now.Groups[0], "the settings", func(g *fsm.Group) bool {
			return g.Topics[now.ID] != nil && g.Topics[now.ID].Revision == now.Revision
		})
		if config, still := before(0); still {
			t.Errorf("when the group has them: %v", config)
		}
	})
}

// Clients of every node see the same cluster. Leaders are spread over the nodes, and exactly
// one node serves each partition.
func TestEveryNodeShowsTheSameCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Create(r.Members[2], "t", 6)
		for _, m := range r.Members {
			r.Sees(m, "the topic", func(s *clientview.Published) bool { return s.View.Topics.Named("t") != nil })
			v := m.Cluster.View()
			topic := v.Topics.Named("t")
			if len(topic.Partitions) != 6 || v.Controller != 1 {
				t.Errorf("node %d shows %d partitions, controller %d", m.ID, len(topic.Partitions), v.Controller)
			}
			for p, part := range topic.Partitions {
				if len(part.Replicas) != 3 || len(part.ISR) != 3 {
					t.Errorf("node %d shows partition %d as %+v", m.ID, p, part)
				}
				if want := int32(p%3) + 1; part.Leader != want || v.Leads(topic, int32(p)) != (want == m.ID) {
					t.Errorf("node %d shows partition %d led by %d, want %d", m.ID, p, part.Leader, want)
				}
			}
			for i, n := range v.Nodes {
				if n.ID != int32(i)+1 || !n.Alive || n.Listeners["PLAINTEXT"].Host != "localhost" {
					t.Errorf("node %d shows %+v", m.ID, n)
				}
			}
			r.Reports(m, "a healthy cluster", func(s status.Cluster) bool { return s.Healthy && s.Topics == 1 })
		}
	})
}

// If the leader's broker cannot serve a partition, clients of every node see no leader of it.
// The group's other partitions keep theirs.
func TestPartitionInTroubleHasNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 6)
		lead := r.LeaderOf(0)
		bad := fsm.TP{Topic: topic.ID, Partition: 3} // in group 0, as partition 0
		lead.Applier.Edit(func() { lead.Applier.Unready[bad] = true })
		for _, m := range r.Members {
			r.Sees(m, "no leader of partition 3", func(s *clientview.Published) bool {
				return clustertest.Leads(s, "t", 3) == -1 && clustertest.Leads(s, "t", 0) == lead.ID
			})
		}
		r.Reports(lead, "one new partition that is not ready", func(s status.Cluster) bool { return s.Healthy && s.NotReady == 1 })
		lead.Applier.Edit(func() { delete(lead.Applier.Unready, bad) })
		for _, m := range r.Members {
			r.Sees(m, "partition 3 led again", func(s *clientview.Published) bool { return clustertest.Leads(s, "t", 3) == lead.ID })
		}
	})
}

// When a leader dies, clients see no leader and soon the next one. The dead node's broker
// leaves the ISR.
func TestDeadLeaderIsReplacedInTheView(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Create(r.Members[1], "t", 3)
		dead := r.LeaderOf(1)
		r.Stop(dead.ID)
		for _, m := range r.Members {
			r.Sees(m, "another leader", func(s *clientview.Published) bool { return s.Leaders[1] > 0 && s.Leaders[1] != dead.ID })
			r.Sees(m, "the dead node gone", func(s *clientview.Published) bool {
				if clustertest.Leads(s, "t", 1) == 0 {
					return false
				}
				p := s.View.Topics.Named("t").Partitions[1]
				return len(p.ISR) == 2 && len(p.Replicas) == 3 && !s.View.Nodes[dead.ID-1].Alive && s.View.Controller != dead.ID
			})
			r.Reports(m, "the dead node", func(s status.Cluster) bool {
				return !s.Healthy && strings.Contains(strings.Join(s.Problems(), "\n"), "is unreachable")
			})
		}
		r.Start(dead.ID)
		r.Sees(r.Members[dead.ID], "the catalog again", func(s *clientview.Published) bool { return s.View.CatalogReady && s.View.Topics.Named("t") != nil })
		r.Reports(r.Members[dead.ID], "a healthy cluster", func(s status.Cluster) bool { return s.Healthy })
	})
}

// Every node reports a node that lost its disk, that node included.
func TestStatusNamesTheWipedNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Stop(3)
		if err := os.RemoveAll(r.DataDir(3)); err != nil {
			t.Fatal(err)
		}
		r.Start(3)
		for _, m := range r.Members {
			r.Reports(m, "node 3 as wiped", func(s status.Cluster) bool {
				return !s.Healthy && strings.Contains(s.Nodes[2].Problem, "members replace")
			})
		}
		if v := r.Members[3].Cluster.View(); v.CatalogReady {
			t.Error("the wiped node says that it knows the catalog")
		}
	})
}

// If a node announces itself as leader of another term, or this node's Raft knows another
// leader, the announcement does not count.
func TestOnlyTheLeaderOfTheTermIsBelieved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		m := r.Members[2]
		g := m.Node.Group(0)
		lead := r.LeaderOf(0)
		term := g.Raft().CurrentTerm()
		groups := func(term uint64) []announce.GroupReport {
			return []announce.GroupReport{{Group: 0, Leading: true, Term: term, AppliedIndex: 1 << 40}, {Group: 1}, {Group: 2}}
		}
		other := 6 - m.ID - lead.ID
		if lead.ID == m.ID {
			other = 3
		}
		announced := map[int32]*announce.Announcement{other: {Node: other, Groups: groups(term + 1)}}
		if got, _ := m.Cluster.LocalGroupLeader(g, announced); got != -1 {
			t.Errorf("node %d is shown as leader although Raft knows %d", got, lead.ID)
		}
		announced = map[int32]*announce.Announcement{lead.ID: {Node: lead.ID, Stopping: true, Groups: groups(term)}}
		if got, _ := m.Cluster.LocalGroupLeader(g, announced); got != -1 {
			t.Errorf("node %d is shown although it stops", got)
		}
	})
}
