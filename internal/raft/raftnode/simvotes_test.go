package raftnode

import (
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"lockstep/transport"
)

// simDiesVoting ends a node's process, or its power, just before or after its next write of term or vote. Two others stand.
const simDiesVoting = "dies-voting"

// simVotes is what the nodes have told each other of terms and votes. No restart may take that back.
type simVotes struct {
	mu    sync.Mutex // guards what follows
	terms map[simVoter]uint64
	votes map[simBallot]int32 // the candidate
}

type simVoter struct {
	node  int32
	group uint32
}

type simBallot struct {
	simVoter
	term uint64
}

func newSimVotes() *simVotes {
	return &simVotes{terms: make(map[simVoter]uint64), votes: make(map[simBallot]int32)}
}

// note notes a voter's response to a candidate. It returns an error for a second vote in one term.
func (v *simVotes) note(group uint32, voter raft.ServerID, candidate int32, resp *raft.RequestVoteResponse) error {
	v.mu.Lock()
	defer v.mu.Unlock()

	b := simBallot{simVoter{transport.NodeOf(voter), group}, resp.Term}
	v.terms[b.simVoter] = max(v.terms[b.simVoter], b.term)
	if !resp.Granted {
		return nil
	}

	if first := v.votes[b]; first != 0 && first != candidate {
		return fmt.Errorf("node %d votes for nodes %d and %d in term %d of group %d", b.node, first, candidate, b.term, group)
	}
	v.votes[b] = candidate
	return nil
}

// checkTerms looks at a node that has just started.
func (w *simWorld) checkTerms(n *Node) {
	w.votes.mu.Lock()
	defer w.votes.mu.Unlock()

	for _, g := range n.groups {
		if told := w.votes.terms[simVoter{n.cfg.NodeID, g.ID}]; g.Raft() != nil && g.term() < told {
			w.faultf("node %d starts group %d in term %d, and has responded in term %d", n.cfg.NodeID, g.ID, g.term(), told)
		}
	}
}

// dieVoting plays simDiesVoting.
func (w *simWorld) dieVoting(ctx context.Context, e simEvent) {
	w.machines[e.Node-1].disk.atVote.Store(&diskPlan{in: 1, after: e.In%2 == 0})

	next := func(id int32) int32 { return 1 + id%int32(w.plan.Nodes) }
	w.happen(ctx, simEvent{Kind: simStandsTwo, Node: next(e.Node), Peer: next(next(e.Node))})
}
