package filter

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"lockstep/transport"
)

// timeoutNow keeps this invariant: an election that skips the timeout deposes only the leader that asked for it.
//
// Voters vote for such a candidate even while they are in contact with a leader, so that leader must have given up its read
// lease. The library's TimeoutNow has no term, so a request that arrives late would depose a later leader that still relies on
// its lease.
type timeoutNow struct {
	passAll
	t         *Transport
	permitted atomic.Uint64 // the term whose leader this node may depose
}

var errStaleTransfer = errors.New("the leadership transfer is over, or this node does not follow its sender")

func (f *timeoutNow) receive(in incoming, next receiver) (any, error) {
	req, ok := in.request.(*transport.TimeoutNowRequest)
	if !ok {
		return next(in)
	}

	// A later entry shows that the leader has given up the transfer and takes proposals again.
	if !f.t.follows(req.ID, req.Term) || f.t.raft.LastIndex() > req.LastIndex {
		return nil, errStaleTransfer
	}
	f.permitted.Store(req.Term)
	return next(in)
}

// beforeSend handles the case that a new term began while the TimeoutNow was waiting for Raft's main loop. It clears the transfer
// flag, so that the election follows the normal rules.
func (f *timeoutNow) beforeSend(out *outgoing) error {
	if req, ok := out.request.(*raft.RequestVoteRequest); ok && req.LeadershipTransfer && req.Term != f.permitted.Load()+1 {
		ordinary := *req
		ordinary.LeadershipTransfer = false
		out.request = &ordinary
	}
	return nil
}

// SendTimeoutNow tells a follower that has this leader's log up to lastIndex to start an election. The leader must not rely on
// its read lease for the rest of the term, even after an error.
func (t *Transport) SendTimeoutNow(ctx context.Context, to raft.Server, term, lastIndex uint64) error {
	call, cancel := context.WithCancel(t.ctx)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()

	req := &transport.TimeoutNowRequest{RPCHeader: t.header(), Term: term, LastIndex: lastIndex}
	return t.call(&outgoing{ctx: call, to: to, request: req, response: new(raft.TimeoutNowResponse)})
}

// Campaign starts an election at once, as a TimeoutNow of the term's leader would. The caller must know that this leader holds no
// read lease. It returns false if Raft's main loop is busy until ctx ends.
func (t *Transport) Campaign(ctx context.Context, term uint64) bool {
	t.timeoutNow.permitted.Store(term)
	return t.tellRaft(ctx, &raft.TimeoutNowRequest{RPCHeader: t.header()})
}
