package raftnode

import (
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/transport"
)

// A lagging member may claim that this node was removed. When the member has caught up, the
// problem disappears. A rejected peer's claim does not count.
func TestRemovalClaimOfStrangerIsIgnored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		one, three := c.nodes[1], c.nodes[3]
		setRemoved := func(n *Node, who *Node, out bool) {
			next := n.identity.Load().clone()
			next.Former = nil
			if out {
				next.addRemoved(who.cfg.NodeID, who.Incarnation())
			}
			n.identity.Store(next)
		}
		setRemoved(three, one, true)
		one.transport.DropPeer(3) // it connects again
		c.waitProblem(one, "node 3 says")
		setRemoved(three, one, false)
		c.eventually("node 1 has no problem", func() (bool, string) { return one.Problem().Text == "", one.Problem().Text })

		refusal := &transport.RemoteError{Node: 3, Message: "removed", From: transport.Hello{NodeID: 3, Incarnation: three.Incarnation()}}
		setRemoved(one, three, true)
		one.noteRemovalClaim(3, refusal)
		if got := one.Problem().Text; got != "" {
			t.Errorf("a claim of a removed node counts: %s", got)
		}
		setRemoved(one, three, false)
		one.noteRemovalClaim(3, refusal)
		if got := one.Problem().Text; !strings.Contains(got, "removed") {
			t.Errorf("a claim of a member does not count: %q", got)
		}
		one.noteRemovalClaim(3, nil)
	})
}

// A leader commits no command that it cannot read: every node of its build would stop.
func TestUnreadableCommandIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		lead := c.leader(0)
		for id, n := range c.nodes {
			if n == lead {
				continue
			}
			r, err := n.Submit(c.ctx(), fsm.CatalogGroup, fsm.Command{Kind: 99, Body: []byte("{}")})
			if err != nil || r.Verdict != fsm.Rejected || !strings.Contains(r.Message, "upgrade this node") {
				t.Errorf("a command of tomorrow, from node %d: %+v, %v", id, r, err)
			}
		}
		c.createTopic(lead, "t")
		for id, n := range c.nodes {
			if err := n.Err(); err != nil {
				t.Errorf("node %d stops: %v", id, err)
			}
		}
	})
}

// While Fence is repeated, the node gets no Raft stream in either direction.
func TestNodeKeptOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.start(1, 2, 3)
		c.waitReady()
		c.openLoad()
		other := c.leader(1).cfg.NodeID%3 + 1
		for id, n := range c.nodes {
			if id != other {
				n.Fence(other, "it runs twice")
			}
		}
		c.load(64<<10, 8<<10)
		leader := c.leader(1)
		if got := leader.RejectedPeers()[other].Text; got != "it runs twice" {
			t.Errorf("node %d is listed as %q", other, got)
		}
		if ends := c.loadEnds(); ends[0] == ends[2] {
			t.Errorf("the node that is kept out gets entries: %v", ends)
		}
	})
}
