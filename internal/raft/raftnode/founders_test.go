package raftnode

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/testkit/testcert"
)

// foundsNothing runs a round of join requests on each node, long after its grace has ended. The node
// must stay outside, and name the reason.
func (c *testCluster) foundsNothing(reason string, ids ...int32) {
	c.t.Helper()
	for _, id := range ids {
		n := c.nodes[id]
		c.waitProblem(n, reason)
		since := time.Now().Add(-time.Hour)
		if done, err := n.joinRound(c.ctx(), &since); done || err != nil || n.Member() {
			c.t.Fatalf("node %d: member %v, error %v, problem %q", id, n.Member(), err, n.Problem().Text)
		}
	}
}

// admits adds a node as an operator does, and waits until it is a member.
func (c *testCluster) admits(via *Node, id int32) {
	c.t.Helper()
	c.submit(via, fsm.KindAddNode, fsm.AddNode{ID: id, Raft: c.peers[id]})
	c.eventually("the added node is a member", func() (bool, string) { return c.nodes[id].Member(), c.nodes[id].Problem().Text })
	c.waitState(via.Catalog(), "it joined this cluster", func(s *fsm.Group) bool {
		return s.Catalog.Nodes[id].Incarnation == c.nodes[id].Incarnation()
	})
}

// Node 1 runs alone, and refuses nodes that it does not know. They are a majority of their own
// list, and found no second cluster, also while node 1 restarts.
func TestRefusalStopsAFounding(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) {
			if cfg.NodeID == 1 {
				cfg.Peers = map[int32]string{1: cfg.Peers[1]}
			}
		})
		c.start(1)
		c.waitReady()
		c.start(2, 3)
		c.foundsNothing("node 1 refused this node", 2, 3)
		c.stop(1)
		c.foundsNothing("lockstep members add", 2, 3)
		c.start(1)
		c.admits(c.leader(0), 2)
	})
}

// Node 1 is a cluster of one that knows the addresses of the others, and does not let them in. They
// do not forget it when it stops.
func TestSilentMemberStopsAFounding(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) {
			if cfg.NodeID == 1 {
				cfg.Bootstrap.Founders = []int32{1}
			}
		})
		c.start(1)
		c.waitReady()
		c.start(2, 3)
		c.foundsNothing("no operator added", 2, 3)
		c.stop(1)
		c.foundsNothing("node 1 is a member of a cluster", 2, 3)
	})
}

// A peer with other settings stops the founding until they are corrected.
func TestFoundingGoesOnAfterARefusal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		wrong := c.config(1)
		wrong.ClusterID, wrong.DataDir = "other", t.TempDir()
		if _, err := c.openAs(1, wrong); err != nil {
			t.Fatal(err)
		}
		c.start(2, 3)
		c.foundsNothing("cluster ids differ", 2, 3)
		c.stop(1)
		c.start(1)
		c.waitReady()
	})
}

// All nodes have one configuration. Those that are no founders wait, however many they are, and
// the cluster does not miss them until they are added.
func TestOnlyFoundersFound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Bootstrap.Founders = []int32{1} })
		c.start(2, 3)
		c.foundsNothing("raft.founders", 2, 3)
		c.start(1)
		one := c.leader(0)
		c.createTopic(one, "t")
		c.foundsNothing("no operator added", 2, 3)
		if voters, peers := one.Catalog().Voters(), one.Peers(); !slices.Equal(voters, []int32{1}) || !slices.Equal(peers, []int32{1}) {
			t.Errorf("voters %v and peers %v, want node 1 alone", voters, peers)
		}
		c.admits(one, 2)
		for _, id := range []int32{1, 2} {
			c.eventually("both know each other", func() (bool, string) { return slices.Equal(c.nodes[id].Peers(), []int32{1, 2}), "" })
		}
	})
}

// Nodes that disagree on the founders would write different first configurations.
func TestFoundersMustAgree(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) {
			if cfg.NodeID == 1 {
				cfg.Bootstrap.Founders = []int32{1, 2}
			}
		})
		c.start(1, 2)
		c.foundsNothing("raft.founders or raft.peers differ", 1, 2)
	})
}

// Node 1 runs alone, and the others cannot even greet it.
func TestTLSThatDoesNotFitStopsAFounding(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := testcert.NewCA(t, "ours"), testcert.NewCA(t, "theirs")
		for reason, ofNodeOne := range map[string]*testcert.Cert{"unknown authority": ours, "it has no TLS": nil} {
			c := newTestCluster(t, 3, func(cfg *Config) {
				ca := theirs
				if cfg.NodeID == 1 {
					ca, cfg.Peers = ofNodeOne, map[int32]string{1: cfg.Peers[1]}
				}
				if ca == nil {
					return
				}
				own := ca.Issue(t, fmt.Sprint("lockstep-node-", cfg.NodeID))
				files := &tls.Config{Certificates: []tls.Certificate{own.Certificate}, ClientCAs: ca.Pool(), ClientAuth: tls.RequireAndVerifyClientCert}
				cfg.TLS = func() *tls.Config { return files }
			})
			c.start(1, 2, 3)
			c.foundsNothing(reason, 2, 3)
		}
	})
}

// slowlyKnownBroker cannot say whether it has an old cluster's topics until up is set.
type slowlyKnownBroker struct {
	LocalBroker
	up *atomic.Bool
}

func (slowlyKnownBroker) Ahead(context.Context, []*fsm.Group, bool) (string, error) { return "", nil }

func (b slowlyKnownBroker) Objection(context.Context, bool) (string, error) {
	if !b.up.Load() {
		return "", errors.New("the broker is down")
	}
	return "", nil
}

// Brokers start later than their nodes. A founder counts only when its broker has responded.
func TestFoundersWaitForAMajorityOfBrokers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var up [4]atomic.Bool
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Broker = slowlyKnownBroker{up: &up[cfg.NodeID]} })
		up[1].Store(true)
		c.start(1, 2, 3)
		c.foundsNothing("the broker is down", 2, 3)
		c.foundsNothing("1 of 3 are reachable", 1)
		up[2].Store(true)
		c.waitReady()
	})
}

// foundHavingSeen makes nodes members as if each had founded the cluster after seeing some incarnations, and leaves them stopped.
func (c *testCluster) foundHavingSeen(known map[int32]map[int32]string) {
	for id, seen := range known {
		n := c.newNode(c.config(id))
		if err := n.Init(); err != nil {
			c.t.Fatal(err)
		}
		if _, err := n.enter(c.ctx(), joinResponse{Known: seen}, firstConfiguration(c.peers)); err != nil {
			c.t.Fatal(err)
		}
		if err := n.Close(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// Nodes 2 and 3 have each founded the cluster with node 1 alone, and node 1 is lost. If they have seen two incarnations of node 1,
// they may have founded two clusters.
func TestFoundersThatNeverMet(t *testing.T) {
	t.Parallel()
	for seenBy3, elects := range map[string]bool{"one": true, "another": false} {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 3, nil)
			c.foundHavingSeen(map[int32]map[int32]string{2: {1: "one"}, 3: {1: seenBy3}})
			c.start(2, 3)
			<-time.After(10 * time.Second)

			if led := c.nodes[2].Catalog().Leader.Get() != 0; led != elects {
				t.Fatalf("node 3 has seen %q: there is a leader: %t", seenBy3, led)
			}
			if elects {
				c.waitReady()
			}
		})
	}
}

// Node 1 founds the cluster, and is lost when it has admitted the others and sent them no entry.
func TestFoundersElectWithoutTheFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) {
			cfg.Timing.HeartbeatTimeout, cfg.Timing.ElectionTimeout = 2*time.Second, 2*time.Second
		})
		known := make(map[int32]string)
		for id := int32(3); id >= 1; id-- {
			n := c.newNode(c.config(id))
			if err := n.Init(); err != nil {
				t.Fatal(err)
			}
			known[id] = n.Incarnation()
			if id == 1 {
				if _, err := n.enter(c.ctx(), joinResponse{Known: known}, firstConfiguration(c.peers)); err != nil {
					t.Fatal(err)
				}
			}
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}

		c.start(1, 2, 3)
		c.eventually("the others have entered", func() (bool, string) { return c.nodes[2].Member() && c.nodes[3].Member(), "not both" })
		if c.nodes[1].Catalog().term() != 1 {
			t.Fatal("an election has begun before the first founder is lost")
		}
		c.stop(1)
		c.leader(0)
		c.leader(1)
	})
}
