package controller

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// The catalog lists the members; each Raft group's configuration lists its voters. Each group's leader compares the two and
// changes one server at a time, so after a failure the next leader can continue. When all groups match, the catalog's leader
// moves the joining or leaving node to its next state. docs/internals/catalog.md has the states and crash points.

const (
	// memberEvery is the retry interval of a blocked change.
	memberEvery = 500 * time.Millisecond
	// memberTimeout bounds the wait until the catalog is up to date.
	memberTimeout = 5 * time.Second
)

// memberReconciler makes the configurations of the groups that this node leads match the catalog.
type memberReconciler struct {
	links
	reconciled reconciledIndexes
}

// memberLoop reconciles the configuration of one group while this node leads it.
func (m *memberReconciler) memberLoop(ctx context.Context, g *raftnode.Group) {
	t := time.NewTicker(memberEvery)
	defer t.Stop()
	report := ""
	for {
		_, changed := m.node.Catalog().CatalogChanged().Changed()
		_, leadershipChanged := g.Leading.Changed()
		if g.Leading.Get() == nil {
			m.reconciled.reset(g.ID)
		} else if err := m.reconcileMembers(ctx, g); err == nil {
			report = ""
		} else if text := err.Error(); text != report && ctx.Err() == nil {
			report = text
			m.log.Info("a Raft group's membership change is waiting", "group", g.ID, "reason", text)
		}
		select {
		case <-changed:
		case <-leadershipChanged:
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// ReconciledIndex returns the catalog index that a group's configuration is known to match; 0 if this node does not lead the
// group, or a change is pending. It is safe for concurrent use.
func (m *memberReconciler) ReconciledIndex(group uint32) uint64 { return m.reconciled.get(group) }

// reconcileMembers makes changes until none is left, or returns why one must wait.
func (m *memberReconciler) reconcileMembers(ctx context.Context, g *raftnode.Group) error {
	for current := false; g.Leading.Get() != nil; {
		// Read the catalog first, so that the configuration includes every change made for an older catalog.
		wanted := m.readMembership(g.ID)
		next := m.nextChange(ctx, g, wanted)
		if next == nil {
			if wanted.index > m.reconciled.get(g.ID) {
				m.reconciled.set(g.ID, wanted.index)
			}
			return nil
		}
		m.reconciled.set(g.ID, 0)
		if !current {
			try, cancel := m.withTimeout(ctx, memberTimeout)
			err := m.requests.CatalogCurrent(try)
			cancel()
			if err != nil {
				return fmt.Errorf("check that the catalog is up to date: %w", err)
			}
			current = true
			continue
		}
		current = false
		if err := next.check(); err != nil {
			return err
		}
		if err := next.apply(); err != nil {
			return fmt.Errorf("%s: %w", next.name, err)
		}
		m.reconciled.resetTargets(g.ID)
		m.log.Info("Raft group's members changed", "group", g.ID, "change", next.name)
		m.view.Announce()
	}
	return nil
}

// memberChange is one change of a group's configuration.
type memberChange struct {
	name  string
	check func() error // returns why it must wait
	apply func() error
}

func noCheck() error { return nil }

// nextChange returns the next change of the group's configuration, or nil. Nodes that left the cluster are removed before
// others are added. Nodes that were only reassigned away from this group are removed last.
func (m *memberReconciler) nextChange(ctx context.Context, g *raftnode.Group, wanted membership) *memberChange {
	servers := g.Servers()
	place := wanted.place
	var last *memberChange // deferred until all nodes of the placement are voters
	for _, s := range servers {
		n := wanted.nodes[s.Node]
		own := n != nil && n.RaftServer() == s.ID
		if n == nil || own && n.BelongsInGroups() && place.Includes(s.Node) {
			continue // keep it; n is nil for an initial member that has not registered yet
		}
		change := &memberChange{name: "remove node " + itoa(s.Node),
			check: func() error { return m.checkRemove(g, servers, s) },
			apply: func() error { return g.Remove(s.ID) }}
		if place != nil && own && (n.BelongsInGroups() || n.State == fsm.NodeLeaving) {
			last = cmp.Or(last, change)
			continue
		}
		return change
	}
	return cmp.Or(m.nextAddition(ctx, g, servers, wanted), last)
}

// nextAddition returns the next change that adds or promotes a learner, or nil. While a node is leaving, a joining node has to
// wait: its copy may take hours or never end, and the removal is complete only when no change is left.
func (m *memberReconciler) nextAddition(ctx context.Context, g *raftnode.Group, servers []raftnode.Server, wanted membership) *memberChange {
	pair := promotesPair(g.Voters(), wanted.expected)
	removing := anyLeaving(wanted.nodes)
	var learners []*fsm.CatalogNode
	for _, id := range wanted.expected {
		n := wanted.nodes[id]
		i := slices.IndexFunc(servers, func(s raftnode.Server) bool { return s.ID == n.RaftServer() })
		if !n.BelongsInGroups() || removing && n.State == fsm.NodeJoining || i >= 0 && servers[i].Voter {
			continue
		}

		switch move := m.freeAddress(g, servers, n, wanted.nodes); {
		case move != nil:
			return move
		case i < 0:
			return &memberChange{name: "add node " + itoa(id) + ", without a vote", check: noCheck,
				apply: func() error {
					m.snapshotForNewServer(ctx, g)
					return g.AddNonvoter(n.RaftServer(), n.Raft)
				}}
		case !pair:
			return &memberChange{name: "let node " + itoa(id) + " vote",
				check: func() error { return m.checkPromotion(g, n) },
				apply: func() error { return g.Promote(n.RaftServer(), n.Raft) }}
		}
		learners = append(learners, n)
	}

	if len(learners) == 0 {
		return nil
	}
	return m.promotePair(ctx, g, learners)
}

func anyLeaving(nodes map[int32]*fsm.CatalogNode) bool {
	for _, n := range nodes {
		if n.State == fsm.NodeLeaving {
			return true
		}
	}
	return false
}

// freeAddress handles another server that has moved, but is still configured with the address that n now uses. Raft rejects
// duplicate addresses, so it returns the change that updates that server; nil if there is no conflict.
func (m *memberReconciler) freeAddress(g *raftnode.Group, servers []raftnode.Server, n *fsm.CatalogNode, nodes map[int32]*fsm.CatalogNode) *memberChange {
	i := slices.IndexFunc(servers, func(s raftnode.Server) bool { return s.Address == n.Raft && s.ID != n.RaftServer() })
	if i < 0 {
		return nil
	}
	s := servers[i]
	other := nodes[s.Node]
	change := &memberChange{name: "update the address of node " + itoa(s.Node), check: noCheck}
	switch {
	case other == nil || other.RaftServer() != s.ID || other.Raft == "" || other.Raft == s.Address:
		change.check = func() error {
			return fmt.Errorf("node %d has the address of node %d, %s: give one of them another raft.advertise", s.Node, n.ID, n.Raft)
		}
	case s.Voter:
		change.apply = func() error { return g.Promote(s.ID, other.Raft) }
	default:
		change.apply = func() error { return g.AddNonvoter(s.ID, other.Raft) }
	}
	return change
}

// membership is what the catalog says about a group's members at one index.
type membership struct {
	index    uint64
	nodes    map[int32]*fsm.CatalogNode
	place    *fsm.Placement
	expected []int32 // see fsm.Catalog.ExpectedVoters
}

func (m *memberReconciler) readMembership(group uint32) (wanted membership) {
	m.node.Catalog().Read(func(g *fsm.Group) {
		wanted = membership{g.Index, maps.Clone(g.Catalog.Nodes), g.Catalog.Placements[group], g.Catalog.ExpectedVoters(group)}
	})
	return wanted
}
