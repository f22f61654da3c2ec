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
// group, or a change is pending. Any goroutine.
func (m *memberReconciler) ReconciledIndex(group uint32) uint64 { return m.reconciled.get(group) }

// reconcileMembers makes changes until none is left, or returns why one must wait.
func (m *memberReconciler) reconcileMembers(ctx context.Context, g *raftnode.Group) error {
	for current := false; g.Leading.Get() != nil; {
		// Read the catalog first, so that the configuration includes every change made for an older catalog.
		index, nodes, place := m.readMembership(g.ID)
		next := m.nextChange(ctx, g, nodes, place)
		if next == nil {
			if index > m.reconciled.get(g.ID) {
				m.reconciled.set(g.ID, index)
			}
			return nil
		}
		m.reconciled.set(g.ID, 0)
		if !current {
			try, cancel := m.withTimeout(ctx, memberTimeout)
			err := m.requests.CatalogCurrent(try)
			cancel()
			if err != nil {
				return fmt.Errorf("is the catalog up to date: %w", err)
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
func (m *memberReconciler) nextChange(ctx context.Context, g *raftnode.Group, nodes map[int32]*fsm.CatalogNode, place *fsm.Placement) *memberChange {
	servers := g.Servers()
	in := make(map[string]raftnode.Server)
	var last *memberChange // made when all placed nodes are voters
	for _, s := range servers {
		in[s.ID] = s
		n := nodes[s.Node]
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
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		n := nodes[id]
		if !n.BelongsInGroups() || !place.Includes(id) {
			continue
		}
		s, ok := in[n.RaftServer()]
		if !ok || !s.Voter {
			if move := m.freeAddress(g, servers, n, nodes); move != nil {
				return move
			}
		}
		switch {
		case !ok:
			return &memberChange{name: "add node " + itoa(id) + ", without a vote", check: noCheck,
				apply: func() error {
					m.snapshotForNewServer(ctx, g)
					return g.AddNonvoter(n.RaftServer(), n.Raft)
				}}
		case !s.Voter:
			return &memberChange{name: "let node " + itoa(id) + " vote",
				check: func() error { return m.checkVote(g, n) },
				apply: func() error { return g.Promote(s.ID, n.Raft) }}
		}
	}
	return last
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
	change := &memberChange{name: "write down where node " + itoa(s.Node) + " is", check: noCheck}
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

// readMembership atomically reads the catalog's index, its nodes, and the nodes assigned to a group.
func (m *memberReconciler) readMembership(group uint32) (index uint64, nodes map[int32]*fsm.CatalogNode, place *fsm.Placement) {
	m.node.Catalog().Read(func(g *fsm.Group) {
		index, nodes, place = g.Index, maps.Clone(g.Catalog.Nodes), g.Catalog.Placements[group]
	})
	return index, nodes, place
}
