package raftnode

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/simnet"
)

// simMembersEvery is how often the operator and the controller look at the cluster.
const simMembersEvery = 50 * time.Millisecond

// simMembers plays an operator who adds, replaces and removes nodes, and the controller that makes the groups follow the catalog.
type simMembers struct {
	w          *simWorld
	reconciled [simGroups]atomic.Uint64 // the index of the catalog that each group's configuration matches

	// Owned by run.
	rnd      *rand.Rand
	prepared map[int32]uint64 // the StateIndex for which an awaited node has got an empty machine

	mu       sync.Mutex // guards what follows
	lost     map[int32]*simLoss
	intended [simGroups][]string // the voters after the change that a leader is being asked for
}

func newSimMembers(w *simWorld) *simMembers {
	return &simMembers{w: w, rnd: rand.New(rand.NewPCG(w.plan.Seed, 94)), prepared: make(map[int32]uint64), lost: make(map[int32]*simLoss)}
}

func (s *simMembers) run(ctx context.Context) {
	raise := fsm.RaiseFeatureLevel{Level: fsm.FeatureLevel, Seed: 1, HashKey: "simulated"}
	for !s.submit(ctx, fsm.KindRaiseFeatureLevel, raise) {
		if !watch.Pause(ctx, simMembersEvery) {
			return
		}
	}

	pause := s.w.plan.Consensus.ChangePause
	if pause == 0 {
		return
	}
	for group := range uint32(simGroups) {
		s.w.background.Go(func() { s.reconcile(ctx, group) })
	}

	for next := time.Now(); watch.Pause(ctx, simMembersEvery); {
		n := s.w.leaderOf(fsm.CatalogGroup)
		if n == nil {
			continue
		}
		if _, nodes := n.CatalogNodes(); s.advance(ctx, nodes) {
			next = time.Now().Add(drawUpTo(s.rnd, pause))
		} else if time.Now().After(next) {
			s.change(ctx, nodes)
		}
	}
}

// submit reports whether the catalog has accepted a command.
func (s *simMembers) submit(ctx context.Context, kind fsm.Kind, body any) bool {
	n := s.w.leaderOf(fsm.CatalogGroup)
	if n == nil {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	r, err := n.Catalog().ProposeAndWait(ctx, fsm.Control(kind, body))
	s.w.trace("the catalog is given %T%+[1]v: %q, %v", body, r.Message, err)
	return err == nil && r.Verdict == fsm.Done
}

// change is the operator. It keeps between two and five members, and deals with lost machines first in half of the cases.
func (s *simMembers) change(ctx context.Context, nodes map[int32]*fsm.CatalogNode) {
	var members, spare, lost []int32
	for _, m := range s.w.machines {
		switch c := nodes[m.id]; {
		case c == nil && int(m.id) <= s.w.plan.Nodes:
			return // a founder has not registered yet
		case c == nil || c.State == fsm.NodeGone:
			spare = append(spare, m.id)
		case s.isLost(m.id):
			lost = append(lost, m.id)
			fallthrough
		default:
			members = append(members, m.id)
		}
	}

	if len(members) <= 2 || len(members) == 3 && s.rnd.IntN(3) > 0 || len(members) == 4 && s.rnd.IntN(4) == 0 {
		for range 1 + s.rnd.IntN(4)/3 { // sometimes two at once
			id := drawOne(s.rnd, spare...)
			s.submit(ctx, fsm.KindAddNode, fsm.AddNode{ID: id, Raft: simnet.Address(id), Witness: id == s.w.plan.Witness})
		}
		return
	}

	id := drawOne(s.rnd, members...)
	switch {
	case len(lost) > 0 && s.rnd.IntN(2) == 0:
		id = lost[0]
	case s.w.machines[id-1].running() == nil && s.rnd.IntN(4) > 0:
		return // the operator mostly waits for a machine that is down
	}
	up := slices.DeleteFunc(Without(members, id), func(id int32) bool { return s.w.machines[id-1].running() == nil })
	if 2*len(up) > len(members)-1 {
		s.submit(ctx, fsm.KindRemoveNode, fsm.RemoveNode{ID: id, Replace: s.rnd.IntN(3) == 0})
	}
}

// advance moves the nodes that join or leave to their next state. It reports whether there are any.
func (s *simMembers) advance(ctx context.Context, nodes map[int32]*fsm.CatalogNode) (changing bool) {
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		c, m := nodes[id], s.w.machines[id-1]
		changing = changing || c.State != fsm.NodeMember && c.State != fsm.NodeGone
		reconciled := min(s.reconciled[0].Load(), s.reconciled[1].Load()) >= c.StateIndex
		switch {
		case c.State == fsm.NodeAwaited && s.prepared[id] < c.StateIndex:
			s.prepared[id] = c.StateIndex
			s.startEmpty(m, nodes)
		case (c.State == fsm.NodeAwaited || c.State == fsm.NodeJoining) && s.isLost(id):
			s.submit(ctx, fsm.KindRemoveNode, fsm.RemoveNode{ID: id})
		case c.State == fsm.NodeJoining && reconciled:
			s.submit(ctx, fsm.KindNodeJoined, fsm.NodeJoined{ID: id, StateIndex: c.StateIndex})
		case c.State == fsm.NodeLeaving && reconciled:
			m.removed.Store(true)
			if s.submit(ctx, fsm.KindNodeLeft, fsm.NodeLeft{ID: id, StateIndex: c.StateIndex}) && s.rnd.IntN(2) == 0 {
				s.lose(m) // otherwise the operator leaves it running
			}
		}
	}
	return changing
}

// startEmpty starts an awaited node on an empty machine, with the members in its raft.peers.
func (s *simMembers) startEmpty(m *simMachine, nodes map[int32]*fsm.CatalogNode) {
	peers := map[int32]string{m.id: simnet.Address(m.id)}
	for id, c := range nodes {
		if c.BelongsInGroups() {
			peers[id] = c.Raft
		}
	}

	defer m.switchOff()()
	m.emptied.Store(&peers)
	m.switchOn()
	if nodes[m.id].PreviousIncarnation != "" {
		s.w.count(func(c *simCounts) { c.Raft.Replaced++ })
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.lost[m.id]; l != nil { // a new machine takes its place
		delete(s.lost, m.id)
		l.undo()
	}
}

// reconcile changes a group's configuration, one server at a time, until it matches the catalog.
func (s *simMembers) reconcile(ctx context.Context, group uint32) {
	newest := uint64(0)
	for watch.Pause(ctx, simMembersEvery) {
		n, catalogLeader := s.w.leaderOf(group), s.w.leaderOf(fsm.CatalogGroup)
		if n == nil || catalogLeader == nil {
			continue
		}
		current, _ := catalogLeader.catalogNodes()
		newest = max(newest, current)
		if own, _ := n.catalogNodes(); own < newest {
			continue
		}

		g := n.Group(group)
		index, nodes := n.CatalogNodes()
		if s.changeOne(ctx, g, nodes) || index <= s.reconciled[group].Load() {
			continue
		}
		try, cancel := context.WithTimeout(ctx, time.Second)
		if g.VerifyLeader(try) == nil { // a deposed leader's configuration may never be committed
			s.reconciled[group].Store(index)
		}
		cancel()
	}
}

// changeOne makes the next change if it can. It reports whether one was needed.
func (s *simMembers) changeOne(ctx context.Context, g *Group, nodes map[int32]*fsm.CatalogNode) (needed bool) {
	servers := g.Servers()
	var voters []string
	for _, server := range servers {
		if server.Voter {
			voters = append(voters, server.ID)
		}
	}

	for _, server := range servers {
		if c := nodes[server.Node]; c != nil && (c.RaftServer() != server.ID || !c.BelongsInGroups()) {
			s.remove(ctx, g, server, slices.DeleteFunc(voters, func(id string) bool { return id == server.ID }), c)
			return true
		}
	}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		c := nodes[id]
		server, listed := serverOf(servers, id)
		switch {
		case !c.BelongsInGroups() || server.Voter:
			continue
		case !listed:
			s.changeTo(g, voters, "adds", id, func() error { return g.AddNonvoter(c.RaftServer(), c.Raft) }, func(c *simCounts) { c.Raft.Added++ })
			return true
		case s.follows(g, id):
			s.changeTo(g, append(voters, server.ID), "promotes", id, func() error { return g.Promote(server.ID, c.Raft) }, func(c *simCounts) { c.Raft.Promoted++ })
			return true
		}
		needed = true
	}
	return needed || servers == nil
}

// remove waits for what the controller waits for. A leader does not remove itself, and the catalog's group is the last.
func (s *simMembers) remove(ctx context.Context, g *Group, server Server, rest []string, c *fsm.CatalogNode) {
	following := slices.DeleteFunc(Without(g.Voters(), server.Node), func(id int32) bool { return !s.follows(g, id) })
	switch {
	case 2*len(following) <= len(rest):
	case server.Node == g.n.cfg.NodeID:
		s.w.transfer(ctx, g.ID, following[0], simTransferLimit)
	case g.ID != fsm.CatalogGroup || s.reconciled[1].Load() >= c.StateIndex:
		s.changeTo(g, rest, "removes", server.Node, func() error { return g.Remove(server.ID) }, func(c *simCounts) { c.Raft.Removed++ })
	}
}

// follows reports whether a node has nearly all that a group's leader has applied.
func (s *simMembers) follows(leader *Group, id int32) bool {
	const lag = 4
	n := s.w.machines[id-1].running()
	if n == nil || n.Group(leader.ID).Raft() == nil {
		return false
	}
	applied := n.Group(leader.ID).Raft().AppliedIndex()
	return applied > 0 && applied+lag >= leader.Raft().AppliedIndex()
}

// changeTo makes a change, unless the voters after it would have no live majority.
func (s *simMembers) changeTo(g *Group, voters []string, verb string, id int32, change func() error, count func(*simCounts)) {
	if !s.intend(g.ID, voters) {
		return
	}
	defer s.intend(g.ID, nil)

	s.w.trace("group %d: node %d %s node %d", g.ID, g.n.cfg.NodeID, verb, id)
	if change() == nil {
		s.w.count(count)
	}
}
