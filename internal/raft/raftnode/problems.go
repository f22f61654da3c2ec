package raftnode

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"lockstep/internal/sys/finding"
)

// problems are the reasons why this node does not vote or cannot lead.
type problems struct {
	mu       sync.Mutex       // guards what follows
	noVote   finding.Reason   // why this node is not a member, or does not vote
	serverID finding.Reason   // why this member cannot lead
	removal  map[int32]string // by peer that claims that this node was removed

	removed atomic.Bool // see updateRemoved

	suspending sync.Mutex // held by updateSuspensions
}

// Problem returns why this node does not vote or cannot lead, or the zero value.
func (n *Node) Problem() finding.Reason {
	if n.Catalog().Divergence() != nil {
		return finding.Because(finding.Diverged, "its catalog has diverged, so it serves nothing")
	}

	p := &n.problems
	p.mu.Lock()
	defer p.mu.Unlock()
	if why := n.files.Problem(); why.Text != "" && len(p.removal) == 0 { // a removed node's files are meant to be moved aside
		return why
	}
	if why := cmp.Or(p.noVote, p.serverID, n.stallProblem()); why.Text != "" || len(p.removal) == 0 {
		return why
	}
	return notVoting(p.removal[slices.Min(slices.Collect(maps.Keys(p.removal)))])
}

// notVoting returns a reason of the general kind finding.NotVoting, for causes that have no more specific kind.
func notVoting(why string) finding.Reason { return finding.Because(finding.NotVoting, why) }

func (n *Node) setJoinProblem(why finding.Reason) {
	n.setProblem(&n.problems.noVote, "not a member yet", why)
}

// setMemberProblem is for a node that is a member and yet does not vote.
func (n *Node) setMemberProblem(why finding.Reason) {
	n.setProblem(&n.problems.noVote, "this member does not vote", why)
}

// setProblem sets a field of n.problems, and logs message if the reason is new. An empty
// reason ends the problem.
func (n *Node) setProblem(field *finding.Reason, message string, why finding.Reason) {
	n.problems.mu.Lock()
	changed := *field != why
	*field = why
	n.problems.mu.Unlock()
	if changed && why.Text != "" {
		n.log.Warn(message, "reason", why.Text)
	}
}

// setRemovalClaim records a peer's claim that this node was removed. An empty claim clears it.
func (n *Node) setRemovalClaim(peer int32, claim string) {
	n.problems.mu.Lock()
	old := n.problems.removal[peer]
	if claim == "" {
		delete(n.problems.removal, peer)
	} else {
		n.problems.removal[peer] = claim
	}
	n.problems.mu.Unlock()
	n.updateRemoved()
	if claim != "" && old == "" {
		n.log.Warn("a peer says that this node was removed", "reason", claim)
	}
}

// updateRemoved decides whether this node has been removed from the cluster. A removed node does not restore files that were deleted
// from data_dir. A lagging peer may be wrong, so a single claim counts only while this node has no contact with a majority. Stopping
// the node clears the claims, and must not change the last decision.
func (n *Node) updateRemoved() {
	n.problems.mu.Lock()
	claims := len(n.problems.removal)
	n.problems.mu.Unlock()

	removed := claims > 1 || claims == 1 && !n.hasMajority()
	if n.life.ctx.Err() == nil {
		n.problems.removed.Store(removed)
	}
}
