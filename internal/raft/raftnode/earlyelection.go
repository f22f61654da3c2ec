package raftnode

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// When a leader's process has ended, its followers need not wait for the heartbeat timeout. They ask
// each other, in place of Raft's pre-vote. If a majority has seen the end, the one with the newest log
// stands, as after a leadership transfer.
//
// A leader that is slow or suspended keeps its connections, so nobody sees an end. A firewall can fake
// one for a single follower, which is no majority. If it fakes one for all, the leader is cut off, and
// they wait until its read lease has ended.

const (
	// earlyFor is how long a follower tries. Raft's own timeouts go on meanwhile.
	earlyFor   = 2 * time.Second
	earlyPause = 10 * time.Millisecond
	// earlyAnswer is how long it waits for the others, of which one more may be gone.
	earlyAnswer = 100 * time.Millisecond
	// lateRequest is how long after a process's end its last request may be read.
	lateRequest = time.Second
)

// leaderGone is the question of transport.MethodLeaderGone.
type leaderGone struct {
	Group  uint32 `json:"group"`
	Leader int32  `json:"leader"`
	Term   uint64 `json:"term"`
}

// survivor is its answer.
type survivor struct {
	Agrees    bool   `json:"agrees"`
	Node      int32  `json:"node"`
	Witness   bool   `json:"witness"`
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
}

// before reports whether s rather than o should stand. A witness would have to hand over.
func (s survivor) before(o survivor) bool {
	if newer := cmp.Or(cmp.Compare(s.LastTerm, o.LastTerm), cmp.Compare(s.LastIndex, o.LastIndex)); newer != 0 {
		return newer > 0
	}
	if s.Witness != o.Witness {
		return o.Witness
	}
	return s.Node < o.Node
}

// handleLeaderGone answers transport.MethodLeaderGone.
func (n *Node) handleLeaderGone(_ context.Context, q leaderGone) (survivor, error) {
	g := n.Group(q.Group)
	if g == nil {
		return survivor{}, nil
	}
	s := g.asSurvivor(q)
	s.Agrees = s.Agrees && g.giveUpLeader(q)
	return s, nil
}

// giveUpLeader keeps the leader from renewing its lease with this node while another is elected. It
// fails if the leader was heard just now.
func (g *Group) giveUpLeader(q leaderGone) bool {
	return g.running.Load().trans.StopHearing(q.Term, g.n.cfg.Timing.ElectionTimeout)
}

// asSurvivor agrees if this node has seen the leader's process end, and has not heard a leader for the
// read lease.
func (g *Group) asSurvivor(q leaderGone) survivor {
	i := g.running.Load()
	if i == nil || i.raft.CurrentTerm() != q.Term {
		return survivor{}
	}
	heard, died := i.trans.LastHeard(), g.n.DiedAt(q.Leader)
	if i.trans.LeaseLeft() > 0 || died.IsZero() || heard.After(died.Add(lateRequest)) {
		return survivor{}
	}
	stats := i.raft.Stats()
	s := survivor{Agrees: true, Node: g.n.cfg.NodeID, Witness: g.n.cfg.Self.Witness}
	s.LastTerm, _ = strconv.ParseUint(stats["last_log_term"], 10, 64) // 0 only ranks it last
	s.LastIndex, _ = strconv.ParseUint(stats["last_log_index"], 10, 64)
	return s
}

// electEarly returns when this node has stood for election, or the term of the dead leader is over.
func (g *Group) electEarly(ctx context.Context, dead int32) {
	i := g.running.Load()
	if i == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, earlyFor+i.trans.LeaseLeft())
	defer cancel()
	q := leaderGone{Group: g.ID, Leader: dead, Term: i.raft.CurrentTerm()}
	for i.raft.CurrentTerm() == q.Term {
		if own := g.asSurvivor(q); own.Agrees && g.mayStand(ctx, q, own) && g.stand(ctx, q) {
			g.log.Info("a majority has seen the leader's process end: standing for election", "group", g.ID, "node", dead)
			return
		}
		if !watch.Pause(ctx, max(earlyPause, i.trans.LeaseLeft())) {
			return
		}
	}
}

// mayStand reports whether a majority agrees, and none of those who do comes before this node.
func (g *Group) mayStand(ctx context.Context, q leaderGone, own survivor) bool {
	ctx, cancel := context.WithTimeout(ctx, earlyAnswer)
	defer cancel()
	voters, votes := g.Voters(), false
	answers, asked := make(chan survivor, len(voters)), 0
	for _, id := range voters {
		if votes = votes || id == own.Node; id != own.Node && id != q.Leader {
			asked++
			go func() {
				s, _ := peercall.Ask[survivor](ctx, g.n, id, transport.MethodLeaderGone, q) // an older build does not agree
				answers <- s
			}()
		}
	}
	agreed, first := 1, true
	for range asked {
		if s := <-answers; s.Agrees {
			agreed, first = agreed+1, first && own.before(s)
		}
	}
	return votes && first && agreed > len(voters)/2
}

// stand looks once more: a leader's request may have come while the others were asked.
func (g *Group) stand(ctx context.Context, q leaderGone) bool {
	ctx, cancel := context.WithTimeout(ctx, earlyPause)
	defer cancel()
	return g.term() == q.Term && g.giveUpLeader(q) && g.running.Load().trans.Stand(ctx)
}
