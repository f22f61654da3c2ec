package raftnode

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/transport"
)

// Names resolve at different times, so two founders may each have seen only the third. If one of the two
// leads the catalog, the other cannot learn of it from the catalog.
func TestFounderThatNeverSawTheLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(2, 3)
		c.waitRegistered(2, 3)
		follower := c.nodes[5-c.leader(fsm.CatalogGroup).cfg.NodeID]

		n := c.newNode(c.config(1))
		if err := n.Init(); err != nil {
			t.Fatal(err)
		}
		conf := new(raft.Configuration)
		for _, id := range n.founders() {
			conf.Servers = append(conf.Servers, raft.Server{ID: transport.ServerID(id), Address: raft.ServerAddress(n.cfg.Peers[id])})
		}
		if _, err := n.enter(c.ctx(), joinResponse{Known: map[int32]string{follower.cfg.NodeID: follower.Incarnation()}}, conf); err != nil {
			t.Fatal(err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		c.start(1)
		c.waitState(c.nodes[1].Catalog(), "node 1 follows", func(s *fsm.Group) bool { return len(s.Catalog.Nodes) == 3 })
	})
}

// Only a member that this node knows can introduce another, and only one that it does not know.
func TestIntroductionsChangeNothingKnown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := New(newTestCluster(t, 3, nil).config(1))
		n.identity.Store(&identity{Member: true, Known: map[int32]string{2: "two"}})
		n.noteIntroductions(map[int32]joinResponse{
			2: {Incarnation: "other", Admitted: true, Known: map[int32]string{3: "by a stranger"}},
			3: {Incarnation: "three", Admitted: true, Known: map[int32]string{3: "by itself"}}})
		if got, ok := n.knownIncarnation(3); ok {
			t.Errorf("node 3 was introduced %s", got)
		}
		n.noteIntroductions(map[int32]joinResponse{2: {Incarnation: "two", Admitted: true, Known: map[int32]string{2: "other", 3: "three"}}})
		for id, want := range map[int32]string{2: "two", 3: "three"} {
			if got, _ := n.knownIncarnation(id); got != want {
				t.Errorf("node %d is %q", id, got)
			}
		}
	})
}
