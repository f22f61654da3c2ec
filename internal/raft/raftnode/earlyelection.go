package raftnode

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"lockstep/internal/sys/quorum"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// When a leader's process has exited, its followers need not wait for the heartbeat timeout. They poll each other instead of holding
// Raft's pre-vote. If a majority has seen the process exit, the follower with the newest log starts an election, as the target of a
// leadership transfer would.
//
// A slow or paused leader keeps its connections open, so it is not considered dead. A firewall can make a leader look dead to one
// follower, but one follower is not a majority. If it looks dead to all followers, the leader is partitioned from them, and the
// election is still safe because they wait until its read lease has expired.

const (
	// earlyElectionWindow is how long a follower tries for an early election. Raft's own timeouts keep running meanwhile.
	earlyElectionWindow = 2 * time.Second
	earlyPause          = 10 * time.Millisecond
	// earlyPollTimeout bounds the poll, because a second node may be dead too.
	earlyPollTimeout = 100 * time.Millisecond
	// lateRequest is how long after a process died its last request may still arrive.
	lateRequest = time.Second
)

// leaderGone is the request of transport.MethodLeaderGone.
type leaderGone struct {
	Group  uint32 `json:"group"`
	Leader int32  `json:"leader"`
	Term   uint64 `json:"term"`
}

// electionPoll is the response of transport.MethodLeaderGone.
type electionPoll struct {
	Agrees    bool   `json:"agrees"`
	Node      int32  `json:"node"`
	Witness   bool   `json:"witness"`
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
}

// outranks reports whether p is a better candidate than o. If the logs are equally new, a witness loses, because it has no broker.
func (p electionPoll) outranks(o electionPoll) bool {
	if newer := cmp.Or(cmp.Compare(p.LastTerm, o.LastTerm), cmp.Compare(p.LastIndex, o.LastIndex)); newer != 0 {
		return newer > 0
	}
	if p.Witness != o.Witness {
		return o.Witness
	}
	return p.Node < o.Node
}

var leaderGoneCall = peercall.NewMethod[leaderGone, electionPoll](transport.MethodLeaderGone, "a request about a dead leader")

// handleLeaderGone serves leaderGoneCall.
func (n *Node) handleLeaderGone(_ context.Context, q leaderGone) (electionPoll, error) {
	g := n.Group(q.Group)
	if g == nil {
		return electionPoll{}, nil
	}
	s := g.localPollResponse(q)
	s.Agrees = s.Agrees && g.rejectOldLeader(q)
	return s, nil
}

// rejectOldLeader stops renewing the old leader's read lease for the duration of the election. It returns false while a lease that
// this node has granted is still valid.
func (g *Group) rejectOldLeader(q leaderGone) bool {
	return g.running.Load().trans.RejectLeader(q.Term, g.n.cfg.Timing.ElectionTimeout)
}

// localPollResponse returns this node's response to the poll. The node agrees to an early election if it has seen the leader's
// process exit or the leader has stepped down, and if every read lease that it has granted has expired.
func (g *Group) localPollResponse(q leaderGone) electionPoll {
	i := g.running.Load()
	if i == nil || i.raft.CurrentTerm() != q.Term {
		return electionPoll{}
	}
	heard := i.trans.LastAppendAt()
	died := g.n.DiedAt(q.Leader)
	gone := !died.IsZero() && !heard.After(died.Add(lateRequest)) || g.liveness.stepDownTerm.Load() == q.Term
	if i.trans.LeaseLeft() > 0 || !gone {
		return electionPoll{}
	}
	stats := i.raft.Stats()
	s := electionPoll{Agrees: true, Node: g.n.cfg.NodeID, Witness: g.n.cfg.Self.Witness}
	s.LastTerm, _ = strconv.ParseUint(stats["last_log_term"], 10, 64) // 0 only ranks it last
	s.LastIndex, _ = strconv.ParseUint(stats["last_log_index"], 10, 64)
	return s
}

// electEarly returns when this node has started an election, or the term of the dead leader is over.
func (g *Group) electEarly(ctx context.Context, dead int32) {
	i := g.running.Load()
	if i == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, earlyElectionWindow+i.trans.LeaseLeft())
	defer cancel()
	q := leaderGone{Group: g.ID, Leader: dead, Term: i.raft.CurrentTerm()}
	for i.raft.CurrentTerm() == q.Term {
		if own := g.localPollResponse(q); own.Agrees && g.mayCampaign(ctx, q, own) && g.campaign(ctx, q) {
			event := "a majority has seen the leader's process exit: starting an early election"
			if g.liveness.stepDownTerm.Load() == q.Term {
				event = "the leader has stepped down: starting an early election"
			}
			g.log.Info(event, "group", g.ID, "node", dead)
			return
		}
		if !watch.Pause(ctx, max(earlyPause, i.trans.LeaseLeft())) {
			return
		}
	}
}

// mayCampaign reports whether a majority agrees, and this node is the best candidate among them.
func (g *Group) mayCampaign(ctx context.Context, q leaderGone, own electionPoll) bool {
	ctx, cancel := context.WithTimeout(ctx, earlyPollTimeout)
	defer cancel()
	voters := g.Voters()
	polls, _ := peercall.AskAll(Without(Without(voters, own.Node), q.Leader), func(id int32) (electionPoll, error) {
		return leaderGoneCall.Ask(ctx, g.n, id, q)
	})
	for _, poll := range polls {
		if poll.Agrees && !own.outranks(poll) {
			return false
		}
	}
	return slices.Contains(voters, own.Node) && quorum.Includes(voters, func(id int32) bool { return id == own.Node || polls[id].Agrees })
}

// campaign starts the election, after one more check: a leader's request may have come during the poll.
func (g *Group) campaign(ctx context.Context, q leaderGone) bool {
	ctx, cancel := context.WithTimeout(ctx, earlyPause)
	defer cancel()
	return g.term() == q.Term && g.rejectOldLeader(q) && g.running.Load().trans.Campaign(ctx, q.Term)
}
