package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// voteTimeout is longer than raftTimeout, because a vote waits for the voter's disk, and even a late response tells how long an
// election must be.
const voteTimeout = time.Minute

// VoteHooks let a group's owner follow its elections. Each may be nil, and is called from many goroutines.
type VoteHooks struct {
	// Responded is called when a voter has responded to this node's request, whatever it said.
	Responded func(term uint64, took time.Duration)
	// BeforeResponse is called before any response is sent, and may change it. resp may be nil. After an error the stream ends
	// without the response.
	BeforeResponse func(req, resp any) error
}

// WatchVotes sets the hooks. Call it before Raft starts.
func (g *GroupTransport) WatchVotes(h VoteHooks) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.owner.votes = h
}

func (g *GroupTransport) voteHooks() VoteHooks {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.owner.votes
}

func (g *GroupTransport) beforeResponse(req, resp any) error {
	if h := g.voteHooks(); h.BeforeResponse != nil {
		return h.BeforeResponse(req, resp)
	}
	return nil
}

// RequestVote implements raft.Transport. After a peer's restart the pool holds up to
// raftMaxPool dead connections, and each would cost a vote. So it asks again over a new
// connection. That is safe: a voter repeats its response to the same candidate in the same term.
func (g *GroupTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	g.awaitFormerLease()

	asked := time.Now()
	err := retryDeadConns(func() error { return g.callWith(id, target, voteTimeout, args, resp, nil, 0) })
	if h := g.voteHooks(); err == nil && h.Responded != nil {
		h.Responded(args.Term, time.Since(asked))
	}
	return err
}

// RequestPreVote implements raft.WithPreVote. It asks again like RequestVote.
func (g *GroupTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if g.abstains() {
		return errAbstains
	}

	g.awaitFormerLease()
	return retryDeadConns(func() error { return g.call(id, target, args, resp) })
}
