package raftnode

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

// replaceNode removes a node that lost its disk, and admits it with a new incarnation, by requests to
// node via.
func (c *testCluster) replaceNode(via *Node, id int32) {
	c.t.Helper()
	old := via.catalogNode(id)
	c.stop(id)
	c.removeNode(via, old)
	if err := os.RemoveAll(c.dataDir(id)); err != nil {
		c.t.Fatal(err)
	}
	c.startJoining(id)
	c.promote(via, c.addLearner(via, id))
}

// removeNode removes a node from every group. The catalog then awaits a new incarnation.
func (c *testCluster) removeNode(via *Node, old *fsm.CatalogNode) {
	c.t.Helper()
	c.submit(c.leader(0), fsm.KindRemoveNode, fsm.RemoveNode{ID: old.ID, Replace: true})
	for g := range uint32(2) {
		if err := c.leader(g).Group(g).Remove(old.RaftServer()); err != nil {
			c.t.Fatal(err)
		}
	}
	c.waitState(via.Catalog(), "the node is leaving", func(s *fsm.Group) bool { return s.Catalog.Nodes[old.ID].State == fsm.NodeLeaving })
	c.submit(c.leader(0), fsm.KindNodeLeft, fsm.NodeLeft{ID: old.ID, StateIndex: via.catalogNode(old.ID).StateIndex})
	c.waitState(via.Catalog(), "the node is awaited", func(s *fsm.Group) bool { return s.Catalog.Nodes[old.ID].State == fsm.NodeAwaited })
}

// waitIdentity waits until ok is true for a node's identity.json.
func (c *testCluster) waitIdentity(id int32, what string, ok func(*identity) bool) {
	c.t.Helper()
	c.eventually(what, func() (bool, string) {
		read, err := loadIdentity(c.dataDir(id), "test", id, 2)
		return err == nil && ok(read), ""
	})
}

// The newest snapshot has the catalog from before a node was replaced. After a restart the
// newer identity decides who belongs to the cluster. Otherwise the two running nodes would
// refuse each other and never catch up.
func TestSnapshotOlderThanIdentity(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Self.Raft = cfg.Peers[cfg.NodeID] })
		c.start(1, 2, 3)
		c.waitReady()
		if err := c.nodes[1].Catalog().Raft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		c.replaceNode(c.nodes[2], 3)
		incarnation := c.nodes[3].Incarnation()
		c.waitIdentity(1, "node 1 has written down who node 3 is now", func(id *identity) bool { return id.Known[3] == incarnation })
		c.stop(1, 2, 3)
		c.start(1, 3)
		for g := range uint32(2) {
			c.leader(g)
		}
		c.waitIdentity(1, "node 1 still knows who node 3 is", func(id *identity) bool { return id.Known[3] == incarnation })
	})
}

// This node has the registration of another node in its log, but has not applied it. It admits
// the node, because the group's configuration has it.
func TestUnappliedRegistrationIsAdmitted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Self.Raft = cfg.Peers[cfg.NodeID] })
		c.start(1, 2, 3)
		c.waitReady()
		before, err := loadIdentity(c.dataDir(1), "test", 1, 2)
		if err != nil {
			t.Fatal(err)
		}
		c.replaceNode(c.nodes[2], 3)
		newest := c.nodes[3].Catalog().Log().Applied().Get()
		c.waitState(c.nodes[1].Catalog(), "node 1 has the log", func(s *fsm.Group) bool { return s.Index >= newest })
		c.stop(1, 2, 3)
		if err := before.save(c.dataDir(1)); err != nil { // it was killed before it applied the registration
			t.Fatal(err)
		}
		c.start(1, 3)
		for g := range uint32(2) {
			c.leader(g)
		}
		incarnation := c.nodes[3].Incarnation()
		c.waitState(c.nodes[1].Catalog(), "node 1 reads of it", func(s *fsm.Group) bool { n := s.Catalog.Nodes[3]; return n != nil && n.Incarnation == incarnation })
		old := transport.Hello{NodeID: 3, Incarnation: before.Known[3], FeatureLevel: fsm.FeatureLevel}
		if err := c.nodes[1].Admit(old, true); err == nil {
			t.Error("the old incarnation is admitted")
		}
	})
}

// A node that was replaced twice is refused. It is not admitted when its place is free again.
// Recovered into a cluster of its own, it stops no other node.
func TestNodeReplacedTwiceStaysOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Self.Raft = cfg.Peers[cfg.NodeID] })
		c.start(1, 2, 3)
		c.waitReady()
		oldest := c.nodes[3].Incarnation()
		c.replaceNode(c.nodes[2], 3)
		c.replaceNode(c.nodes[2], 3)
		via := c.nodes[2]
		last := via.catalogNode(3)
		if last.PreviousIncarnation == oldest {
			t.Fatal("the test wants the catalog to remember another one")
		}
		c.waitIdentity(2, "node 2 has written down who was put out", func(id *identity) bool { return len(id.Former[3]) == 2 })
		if id, err := loadIdentity(c.dataDir(3), "test", 3, 2); err != nil || !id.wasRemoved(3, oldest) || id.Catalog == 0 {
			t.Errorf("the newest node knows %+v, %v", id, err)
		}
		for _, h := range []transport.Hello{{NodeID: 3, Incarnation: oldest, FeatureLevel: fsm.FeatureLevel}, {NodeID: 3, Incarnation: oldest, Recovery: 1, FeatureLevel: fsm.FeatureLevel}} {
			if err := via.Admit(h, true); err == nil || !strings.Contains(err.Error(), "move it aside") {
				t.Errorf("%+v hears %v", h, err)
			}
		}
		if err := via.Err(); err != nil {
			t.Fatalf("it stops a member: %v", err)
		}
		c.stop(3)
		c.removeNode(via, last)
		from := transport.Hello{NodeID: 3, Incarnation: oldest}
		raw, err := json.Marshal(joinRequest{Enter: true, Node: fsm.CatalogNode{ID: 3, Incarnation: oldest, Raft: c.peers[3]}, Served: true})
		if err != nil {
			t.Fatal(err)
		}
		var response joinResponse
		if body, err := via.handleRawJoin(c.ctx(), from, raw); err != nil || json.Unmarshal(body, &response) != nil || !response.Refused {
			t.Errorf("it asks for the place that is kept, and hears %+v, %v", response, err)
		}
		// A member that no longer remembers it refuses a data_dir that is not empty.
		if err := via.mayRegister(&fsm.CatalogNode{ID: 3}, true); err == nil || !strings.Contains(err.Error(), "move it aside") {
			t.Errorf("a data_dir of a removed member is admitted: %v", err)
		}
		if err := via.mayRegister(&fsm.CatalogNode{ID: 3}, false); err != nil {
			t.Errorf("a new one is not: %v", err)
		}
	})
}

// The response from the newest catalog decides whether a node may enter.
func TestNewestJoinAnswerWins(t *testing.T) {
	t.Parallel()
	yes := func(catalog uint64) joinResponse { return joinResponse{Member: true, Admitted: true, Catalog: catalog} }
	no := func(catalog uint64) joinResponse {
		return joinResponse{Member: true, Refused: true, Problem: "no", Catalog: catalog}
	}
	recovered := yes(3)
	recovered.Recovery = 1
	for name, tc := range map[string]struct {
		responses []joinResponse
		in        bool
		problem   string
	}{
		"nobody knows":                     {[]joinResponse{{Member: true}}, false, ""},
		"a welcome":                        {[]joinResponse{yes(7), {Member: true, Catalog: 9}}, true, ""},
		"a machine that was put out":       {[]joinResponse{no(5), yes(7)}, true, ""},
		"of the same age":                  {[]joinResponse{no(7), yes(7)}, false, "no"},
		"a refusal that is newer":          {[]joinResponse{yes(7), no(9), no(3)}, false, "no"},
		"a refusal of a build of before":   {[]joinResponse{yes(7), no(0)}, false, "no"},
		"from before the quorum was lost":  {[]joinResponse{no(90), recovered}, true, ""},
		"the newest of several welcomes":   {[]joinResponse{yes(2), no(5), yes(7)}, true, ""},
		"only refusals, and the newest is": {[]joinResponse{no(2), no(5)}, false, "no"},
	} {
		byID := make(map[int32]joinResponse)
		for i, a := range tc.responses {
			byID[int32(i)] = a
		}
		if in, problem := admissionFrom(byID); (in != nil) != tc.in || !strings.HasSuffix(problem.Text, tc.problem) || (problem.Text == "") != (tc.problem == "") {
			t.Errorf("%s: %+v, %q", name, in, problem)
		}
	}
}

// A node reports a problem if the catalog has another server id for it.
func TestWrongServerIDIsReported(t *testing.T) {
	t.Parallel()
	n := New(Config{NodeID: 3, Groups: 1, Self: fsm.CatalogNode{Incarnation: "aaaabbbbccccdddd"}, Logger: hclog.NewNullLogger()})
	n.identity.Store(&identity{NodeID: 3})
	n.setMemberProblem(finding.Reason{})
	for _, fine := range []*fsm.CatalogNode{nil, {ID: 3, Incarnation: "aaaabbbbccccdddd"}, {ID: 3, Incarnation: "another", JoinedLater: true}} {
		n.checkServerID(fine)
		if n.Problem().Text != "" {
			t.Errorf("%+v: %s", fine, n.Problem().Text)
		}
	}
	n.checkServerID(&fsm.CatalogNode{ID: 3, Incarnation: "aaaabbbbccccdddd", JoinedLater: true})
	if got := n.Problem().Text; !strings.Contains(got, "calls itself 3 in the Raft groups") || !strings.Contains(got, "3.aaaabbbbccccdddd") {
		t.Errorf("the problem is %q", got)
	}
	n.checkServerID(&fsm.CatalogNode{ID: 3, Incarnation: "aaaabbbbccccdddd"})
	if n.Problem().Text != "" {
		t.Errorf("the server ids match, and the problem is still %q", n.Problem().Text)
	}
}

// A new node takes the recovery number only from the member that admits it. A removed node that
// was recovered may still listen at an address in raft.peers. With its number, the new node
// would stop every member that it meets.
func TestRecoveryNumberOfNewNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2)
		c.leader(0)
		n := c.newNode(c.config(3))
		if err := n.Init(); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		}()
		responses := make(map[int32]joinResponse)
		c.eventually("node 3 is admitted", func() (bool, string) {
			responses = n.askAll(c.ctx(), true)
			in, problem := admissionFrom(responses)
			return in != nil, problem.Text
		})
		responses[9] = joinResponse{Member: true, Recovery: 4, Incarnation: "of another cluster"}
		if done, err := n.enterExisting(c.ctx(), responses); !done || err != nil {
			t.Fatalf("it does not enter: %v; %s", err, n.Problem().Text)
		}
		if got := n.identity.Load().Recovery; got != 0 {
			t.Errorf("it enters as of recovery %d", got)
		}
	})
}
