package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/raft/filter"
	"lockstep/internal/sys/quorum"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// A leader that makes no progress steps down, provided that a majority of the voters, without it, is healthy. It cannot use a
// leadership transfer, because Raft's main loop may hang. Instead it stops serving, suspends its heartbeats, and tells its followers
// to hold an early election, as if its process had exited. If all disks stall together, no other node would do better, so leadership
// stays in place.

const (
	// stepDownStalledAfter is how long the main loop may stall before the leader considers stepping down.
	stepDownStalledAfter = time.Second
	// stepDownUncommittedAfter is how long pending entries may stay uncommitted. It covers a network in which heartbeats reach a
	// majority, but entries do not.
	stepDownUncommittedAfter = 1250 * time.Millisecond
	// stepDownWithoutReportAfter is the stall that is required if a follower does not report its health.
	stepDownWithoutReportAfter = 5 * time.Second

	// minFollowerSpeedup is how much faster a follower must be for a stalled leader to step down. Without this margin, a stall of
	// shared storage would cause needless elections.
	minFollowerSpeedup = 4
	// followerIdleAfter is how long a follower must have received no bytes and no entries to count as waiting for its leader.
	followerIdleAfter = 750 * time.Millisecond
	// pacePollTimeout bounds a poll of the followers. It is short, because a network that drops entries also delays the poll.
	pacePollTimeout = 300 * time.Millisecond
	// slowReportValidFor is how long a follower that has reported being slow still counts as slow if it misses later polls.
	slowReportValidFor = 3 * time.Second
	// stepDownPolls is how many consecutive polls must agree. One poll is not enough, because a stall that affects all nodes does
	// not end on all of them at the same moment.
	stepDownPolls = 2
)

// groupTerm is the request of transport.MethodGroupPace and transport.MethodStepDown.
type groupTerm struct {
	Group uint32 `json:"group"`
	Term  uint64 `json:"term"`
}

// groupPace is the response of transport.MethodGroupPace.
type groupPace struct {
	// Slowest is the longest of three times: the node's usual fsync, its current wait for the disk, and the stall of its main loop.
	Slowest time.Duration `json:"slowest_ns"`
	// Receives is set while entries or a snapshot are arriving or being written. The leader is then not at fault, because a large
	// entry takes long on every node.
	Receives bool `json:"receives,omitempty"`
}

var groupPaceCall = peercall.NewMethod[groupTerm, groupPace](transport.MethodGroupPace, "a request for a Raft group's pace")

// handleGroupPace serves groupPaceCall.
func (n *Node) handleGroupPace(_ context.Context, q groupTerm) (groupPace, error) {
	g := n.Group(q.Group)
	if g == nil || g.running.Load() == nil {
		return groupPace{}, errors.New("the Raft group does not run on this node")
	}

	disk := n.DiskPace()
	trans := g.running.Load().trans
	stalledFor := time.Duration(g.liveness.progress.stalledFor.Load())
	idleFor := time.Duration(g.liveness.progress.idleFor.Load())
	return groupPace{
		Slowest:  max(disk.Usual, disk.Waiting, stalledFor),
		Receives: trans.ReceivedWithin(followerIdleAfter) || trans.ReceivesSnapshot() || stalledFor > 0 || idleFor < followerIdleAfter,
	}, nil
}

var stepDownCall = peercall.NewMethod[groupTerm, peercall.None](transport.MethodStepDown, "a leader's notice that it has stepped down")

// handleStepDown serves stepDownCall. The usual rules of an early election apply, including the wait for the read lease.
func (n *Node) handleStepDown(_ context.Context, from transport.Hello, q groupTerm) (peercall.None, error) {
	if g := n.Group(q.Group); g != nil && g.Leader.Get() == from.NodeID && g.term() == q.Term {
		g.liveness.stepDownTerm.Store(q.Term)
		n.spawn(func() { g.electEarly(n.life.ctx, from.NodeID) })
	}
	return peercall.None{}, nil
}

// stepDownMonitor decides whether a group's leader steps down. Only watchMainLoop uses it.
type stepDownMonitor struct {
	g     *Group
	r     *raft.Raft
	trans *filter.Transport

	agreeingPolls   int                 // consecutive polls that found a healthy majority
	slowAt          map[int32]time.Time // when each follower last reported being slow or busy
	steppedDownTerm uint64              // the term in which this node stepped down, while Raft still leads in it; else 0
}

func newStepDownMonitor(g *Group, r *raft.Raft, trans *filter.Transport) *stepDownMonitor {
	return &stepDownMonitor{g: g, r: r, trans: trans, slowAt: make(map[int32]time.Time)}
}

// evaluate is called after each check of the main loop. Its arguments are how long the loop and the commit index have not moved.
func (m *stepDownMonitor) evaluate(ctx context.Context, stalledFor, uncommitted time.Duration) {
	term := m.r.CurrentTerm()
	leads := m.r.State() == raft.Leader
	if !leads || term != m.steppedDownTerm {
		m.resume()
	}

	stuck := stalledFor >= stepDownStalledAfter || uncommitted >= stepDownUncommittedAfter
	if !leads || !stuck || m.steppedDownTerm != 0 {
		m.agreeingPolls = 0
		return
	}

	commit := m.r.CommitIndex()
	if !m.hasHealthyMajority(ctx, term, stalledFor, uncommitted) || m.r.CommitIndex() != commit {
		m.agreeingPolls = 0
		return
	}

	m.agreeingPolls++
	if m.agreeingPolls >= stepDownPolls {
		m.stepDown(term, stalledFor, uncommitted)
	}
}

// hasHealthyMajority reports whether a majority of the voters, not counting this node, responds to heartbeats and is healthy.
func (m *stepDownMonitor) hasHealthyMajority(ctx context.Context, term uint64, stalledFor, uncommitted time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, pacePollTimeout)
	defer cancel()

	voters := m.g.Voters()
	self := m.g.n.cfg.NodeID
	paces, errs := peercall.AskAll(Without(voters, self), func(id int32) (groupPace, error) {
		return groupPaceCall.Ask(ctx, m.g.n, id, groupTerm{m.g.ID, term})
	})

	heardSince := time.Now().Add(-m.g.n.cfg.Timing.HeartbeatTimeout)
	return quorum.Includes(voters, func(id int32) bool {
		return id != self && m.isHealthyFollower(id, paces[id], errs[id], stalledFor, uncommitted) && m.trans.Followed(id, term, heardSince)
	})
}

// isHealthyFollower reports whether a follower would make a better leader, given its response p to the poll or the poll's error.
func (m *stepDownMonitor) isHealthyFollower(id int32, p groupPace, err error, stalledFor, uncommitted time.Duration) bool {
	if _, refused := errors.AsType[*transport.RemoteError](err); refused {
		return stalledFor >= stepDownWithoutReportAfter
	}
	if err != nil { // the network may pass only small packets, such as heartbeats
		return time.Since(m.slowAt[id]) > slowReportValidFor && (uncommitted >= stepDownUncommittedAfter || stalledFor >= stepDownWithoutReportAfter)
	}

	waited := stalledFor
	if stalledFor < stepDownStalledAfter {
		waited = uncommitted
	}

	healthy := p.Slowest < waited/minFollowerSpeedup && !p.Receives
	if healthy {
		delete(m.slowAt, id)
	} else {
		m.slowAt[id] = time.Now()
	}
	return healthy
}

// stepDown permanently abandons a term. Because heartbeats are suspended, Raft itself steps down as soon as its main loop moves.
func (m *stepDownMonitor) stepDown(term uint64, stalledFor, uncommitted time.Duration) {
	g := m.g
	g.log.Warn("this leader is making no progress while the other nodes are healthy: stepping down", "group", g.ID, "term", term,
		"stands-still", stalledFor.String(), "uncommitted", uncommitted.String(),
		"next", "check the disk of this node, and that large packets reach its peers")

	m.steppedDownTerm = term
	m.agreeingPolls = 0
	g.abandonTerm(term)

	// This node has the longest log, so it would win again. It starts no election until the other nodes have had time to elect a
	// leader.
	m.trans.Suspend(3*g.n.cfg.Timing.HeartbeatTimeout + 2*g.ElectionTimeout())
	g.SteppedDown.Set(true)
	g.n.notifyPeers(stepDownCall, groupTerm{g.ID, term})
}

func (m *stepDownMonitor) resume() {
	if m.steppedDownTerm != 0 {
		m.steppedDownTerm = 0
		m.g.SteppedDown.Set(false)
		m.trans.Resume()
	}
}

// abandonTerm ends this node's leadership in the given term and all earlier ones, even if Raft still considers it the leader.
func (g *Group) abandonTerm(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.liveness.abandonedTerm = max(g.liveness.abandonedTerm, term)
	if l := g.Leading.Get(); l != nil && l.Term <= term {
		g.setLeading(nil)
	}
}
