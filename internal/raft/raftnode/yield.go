package raftnode

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/raft/filter"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// A leader that gets nowhere yields, if a majority of the other voters could do better. It cannot hand over through Raft, whose
// main loop may hang. So it stops serving, holds back its heartbeats, and tells its followers to elect as after its death. If all
// disks stall, nobody could do better, and nothing moves.

const (
	// yieldStillAfter is for a main loop that stands still.
	yieldStillAfter = time.Second
	// yieldUncommittedAfter is for entries that reach no majority, although heartbeats do.
	yieldUncommittedAfter = 1250 * time.Millisecond
	// yieldToOlderAfter is for followers of an older release, which cannot say how they are.
	yieldToOlderAfter = 5 * time.Second

	// wellBy is how many times shorter than the leader's wait a follower's must be.
	wellBy = 4
	// idleAfter is the time without a byte or an entry after which a follower waits for its leader.
	idleAfter = 750 * time.Millisecond
	// pacePollTimeout is short, because the network that loses entries also holds up this call.
	pacePollTimeout = 300 * time.Millisecond
	// slowCountsFor is how long a follower's word that it is slow stands for a response that is late.
	slowCountsFor = 3 * time.Second
	// yieldPolls is how many polls in a row must agree. A common stall does not end at the same moment everywhere.
	yieldPolls = 2
)

// groupTerm is the request of transport.MethodGroupPace and transport.MethodYield.
type groupTerm struct {
	Group uint32 `json:"group"`
	Term  uint64 `json:"term"`
}

// groupPace is the response of transport.MethodGroupPace.
type groupPace struct {
	// Slowest is how long the node's disk or main loop takes, or has taken so far.
	Slowest time.Duration `json:"slowest_ns"`
	// Receives says that entries or a snapshot are arriving, or being written. A large entry takes long on every node.
	Receives bool `json:"receives,omitempty"`
}

// handleGroupPace serves transport.MethodGroupPace.
func (n *Node) handleGroupPace(_ context.Context, q groupTerm) (groupPace, error) {
	g := n.Group(q.Group)
	if g == nil || g.running.Load() == nil {
		return groupPace{}, errors.New("the Raft group does not run on this node")
	}

	disk, trans := n.DiskPace(), g.running.Load().trans
	still, quiet := time.Duration(g.liveness.progress.still.Load()), time.Duration(g.liveness.progress.quiet.Load())
	return groupPace{
		Slowest:  max(disk.Usual, disk.Waiting, still),
		Receives: trans.ReceivedWithin(idleAfter) || trans.ReceivesSnapshot() || still > 0 || quiet < idleAfter,
	}, nil
}

// handleYield serves transport.MethodYield. The early election keeps its own rules, so it waits for the read lease.
func (n *Node) handleYield(_ context.Context, from transport.Hello, q groupTerm) (peercall.None, error) {
	if g := n.Group(q.Group); g != nil && g.Leader.Get() == from.NodeID && g.term() == q.Term {
		g.liveness.yieldedTerm.Store(q.Term)
		n.spawn(func() { g.electEarly(n.life.ctx, from.NodeID) })
	}
	return peercall.None{}, nil
}

// yielder decides whether a group's leader yields. watchMainLoop owns it.
type yielder struct {
	g     *Group
	r     *raft.Raft
	trans *filter.Transport

	agreed  int                 // polls in a row
	slowAt  map[int32]time.Time // when each follower last said that it would do no better
	yielded uint64              // the term that this node has given up, and in which Raft still leads; else 0
}

func newYielder(g *Group, r *raft.Raft, trans *filter.Transport) *yielder {
	return &yielder{g: g, r: r, trans: trans, slowAt: make(map[int32]time.Time)}
}

// consider is called after each step, with the times for which the main loop and the commit index have not moved.
func (y *yielder) consider(ctx context.Context, still, uncommitted time.Duration) {
	term := y.r.CurrentTerm()
	leads := y.r.State() == raft.Leader
	if !leads || term != y.yielded {
		y.resume()
	}

	stuck := still >= yieldStillAfter || uncommitted >= yieldUncommittedAfter
	if !leads || !stuck || y.yielded != 0 {
		y.agreed = 0
		return
	}

	commit := y.r.CommitIndex()
	if !y.othersCouldLead(ctx, term, still, uncommitted) || y.r.CommitIndex() != commit {
		y.agreed = 0
		return
	}

	y.agreed++
	if y.agreed >= yieldPolls {
		y.yield(term, still, uncommitted)
	}
}

// othersCouldLead reports whether a majority of the voters, without this node, responds to heartbeats and is not as slow.
func (y *yielder) othersCouldLead(ctx context.Context, term uint64, still, uncommitted time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, pacePollTimeout)
	defer cancel()

	voters := y.g.Voters()
	others := Without(voters, y.g.n.cfg.NodeID)
	paces, errs := make([]groupPace, len(others)), make([]error, len(others))
	var asking sync.WaitGroup
	for i, id := range others {
		asking.Go(func() {
			paces[i], errs[i] = peercall.Ask[groupPace](ctx, y.g.n, id, transport.MethodGroupPace, groupTerm{y.g.ID, term})
		})
	}
	asking.Wait()

	able := 0
	heardSince := time.Now().Add(-y.g.n.cfg.Timing.HeartbeatTimeout)
	for i, id := range others {
		if y.isWell(id, paces[i], errs[i], still, uncommitted) && y.trans.Followed(id, term, heardSince) {
			able++
		}
	}
	return able > len(voters)/2
}

func (y *yielder) isWell(id int32, p groupPace, err error, still, uncommitted time.Duration) bool {
	if _, refused := errors.AsType[*transport.RemoteError](err); refused {
		return still >= yieldToOlderAfter
	}
	if err != nil { // only small packets pass
		return time.Since(y.slowAt[id]) > slowCountsFor && (uncommitted >= yieldUncommittedAfter || still >= yieldToOlderAfter)
	}

	waited := still
	if still < yieldStillAfter {
		waited = uncommitted
	}

	well := p.Slowest < waited/wellBy && !p.Receives
	if well {
		delete(y.slowAt, id)
	} else {
		y.slowAt[id] = time.Now()
	}
	return well
}

// yield gives up a term for good. Without heartbeats Raft steps down as soon as its main loop moves.
func (y *yielder) yield(term uint64, still, uncommitted time.Duration) {
	g := y.g
	g.log.Warn("this leader gets nowhere, and the other nodes are well: it yields", "group", g.ID, "term", term,
		"stands-still", still.String(), "uncommitted", uncommitted.String(),
		"next", "check the disk of this node, and that large packets reach its peers")

	y.yielded, y.agreed = term, 0
	g.giveUpTerm(term)

	// Its log is the longest, so it would win again. It stands aside until the others have had their turn.
	y.trans.Suspend(3*g.n.cfg.Timing.HeartbeatTimeout + 2*g.ElectionTimeout())
	g.Yielded.Set(true)
	g.n.notifyPeers(transport.MethodYield, groupTerm{g.ID, term})
}

func (y *yielder) resume() {
	if y.yielded != 0 {
		y.yielded = 0
		y.g.Yielded.Set(false)
		y.trans.Resume()
	}
}

// giveUpTerm ends this node's leadership, although Raft still leads.
func (g *Group) giveUpTerm(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.liveness.givenUpTerm = max(g.liveness.givenUpTerm, term)
	if l := g.Leading.Get(); l != nil && l.Term <= term {
		g.setLeading(nil)
	}
}
