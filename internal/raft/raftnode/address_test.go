package raftnode

import (
	"net"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/testkit/testaddr"
)

// mapped returns another address of the same port.
func mapped(t *testing.T, addr string) string {
	t.Helper()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	return net.JoinHostPort("::ffff:"+host, port)
}

// The address in raft.peers holds, whatever address the node registers: this node may have to
// dial another one. If the node registers a new address, this node dials that, also after a
// restart, until its raft.peers changes.
func TestListedAddressHoldsUntilTheNodeMoves(t *testing.T) {
	t.Parallel()
	listed := make(map[int32]string) // raft.peers of node 1, besides itself
	c := newTestCluster(t, 3, func(cfg *Config) {
		cfg.Self.Raft = cfg.Peers[cfg.NodeID]
		if cfg.NodeID == 1 {
			cfg.Peers = map[int32]string{1: cfg.Peers[1], 2: listed[2], 3: listed[3]}
		}
	})
	c.net = nil // only TCP knows two spellings of one address
	host := testaddr.New()
	for id := range c.peers {
		c.peers[id] = host.Free(t)
	}
	listed[2], listed[3] = mapped(t, c.peers[2]), mapped(t, c.peers[3])
	dials := func(want string) {
		t.Helper()
		c.waitState(c.nodes[1].Catalog(), "the catalog knows node 2's address", func(s *fsm.Group) bool {
			return s.Catalog.Nodes[2] != nil && s.Catalog.Nodes[2].Raft == c.peers[2]
		})
		c.eventually("node 1 has written it down", func() (bool, string) {
			id, err := loadIdentity(c.dataDir(1), "test", 1, 2)
			return err == nil && id.Peers[2] == c.peers[2], ""
		})
		if got := c.nodes[1].Address(2); got != want {
			t.Errorf("node 1 dials node 2 at %s, want %s", got, want)
		}
	}
	c.start(1, 2, 3)
	c.waitReady()
	dials(listed[2])

	// Node 2 moves.
	c.stop(2)
	old := c.peers[2]
	c.peers[2] = host.Free(t)
	c.start(2)
	c.leader(0)
	dials(c.peers[2])
	if got := c.nodes[1].Address(3); got != listed[3] {
		t.Errorf("node 1 dials node 3 at %s, want %s: it did not move", got, listed[3])
	}

	// The address in raft.peers of node 1 is outdated, also after a restart.
	for _, next := range []struct{ says, want string }{
		{mapped(t, old), c.peers[2]},
		{mapped(t, c.peers[2]), mapped(t, c.peers[2])},
	} {
		c.stop(1)
		listed[2] = next.says
		c.start(1)
		dials(next.want)
		c.leader(0)
	}
}
