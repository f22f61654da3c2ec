package filter

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// durableTerm keeps this invariant: the current term is on disk before a response leaves the node (Raft paper, figure 2).
//
// Package ballot holds a voter's new term back, in order to write it together with the vote. If the vote is refused, the term
// is written here.
type durableTerm struct {
	passAll
	t *Transport
}

func (f durableTerm) receive(in incoming, next receiver) (any, error) {
	resp, err := next(in)
	if err != nil {
		return nil, err
	}
	return resp, f.t.cfg.FlushTerm()
}

// anyCandidate keeps this invariant: a voter judges a candidate by its term and its log, and not by the voter's own configuration
// (Ongaro's dissertation, section 4.1).
//
// The library refuses a candidate that is no voter in the receiver's configuration. If the receiver has not received the
// candidate's promotion, and no other candidate can win, no leader is ever elected. A removed server still disturbs nobody: its
// log is too old for a pre-vote.
type anyCandidate struct {
	passAll
	t *Transport
}

func (f anyCandidate) receive(in incoming, next receiver) (any, error) {
	switch req := in.request.(type) {
	case *raft.RequestVoteRequest:
		hidden := *req
		hidden.ID = nil // the library then skips its check, and stores the vote by the address
		return next(in.with(&hidden))
	case *raft.RequestPreVoteRequest:
		hidden := *req
		if voters := f.t.voters(); len(voters) > 0 {
			hidden.ID = []byte(voters[0]) // the library uses this id for nothing but the check, which it never skips
		}
		return next(in.with(&hidden))
	}
	return next(in)
}

// preVotes keeps this invariant: a voter lets only one election begin at a time.
//
// The library grants any number of pre-votes, even while the election in which it has just voted goes on. Requests that wait
// behind a slow sync would all be granted at one moment, and their senders would split the votes again and again.
type preVotes struct {
	passAll
	t *Transport

	mu        sync.Mutex // guards what follows
	granted   raft.RequestPreVoteRequest
	grantedAt time.Time
}

func (f *preVotes) receive(in incoming, next receiver) (any, error) {
	response, err := next(in)
	if resp, ok := response.(*raft.RequestPreVoteResponse); ok && resp.Granted {
		req := in.request.(*raft.RequestPreVoteRequest)
		resp.Granted = !f.awaitsElection(req.Term) && f.isFirstToAsk(req)
	}
	return response, err
}

// awaitsElection reports whether this node has voted in an election that is still undecided, and that a new election in term
// would disrupt.
func (f *preVotes) awaitsElection(term uint64) bool {
	if f.t.raft.State() == raft.Candidate {
		term = min(term, f.t.raft.CurrentTerm())
	}
	return f.t.cfg.VotedRecently(term)
}

// isFirstToAsk reports whether no other node with an equally up-to-date log has recently received this node's pre-vote for the
// term.
func (f *preVotes) isFirstToAsk(req *raft.RequestPreVoteRequest) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	last := &f.granted
	newer := cmp.Or(cmp.Compare(req.LastLogTerm, last.LastLogTerm), cmp.Compare(req.LastLogIndex, last.LastLogIndex)) > 0 // the other may be unable to win
	if !newer && last.Term == req.Term && time.Since(f.grantedAt) < f.t.cfg.ElectionTimeout {
		return string(last.ID) == string(req.ID)
	}

	f.granted = *req
	f.grantedAt = time.Now()
	return true
}
