package filter

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/transport"
)

// filter sees the requests of one Raft group in both directions. Many goroutines call it. It replaces a request instead of
// changing it, because Raft sends the same request to several servers.
type filter interface {
	// beforeSend may wait, or replace the request. After an error the request is not sent.
	beforeSend(*outgoing) error
	// afterResponse is called before Raft gets the response. After an error Raft gets that error instead.
	afterResponse(*outgoing) error
	// afterFailure is called when a request outside a pipeline got no response, before Raft learns of it.
	afterFailure(*outgoing, error) (sendAgain bool)
	// receive returns the response to a peer's request. next passes the request on towards Raft.
	receive(in incoming, next receiver) (response any, err error)
}

// outgoing is a request of this node.
type outgoing struct {
	ctx               context.Context
	to                raft.Server
	request, response any
	snapshot          io.Reader
	extra             bool // a filter created the request, not Raft

	sent time.Time        // before the first byte left
	peer *transport.Hello // the handshake of the node that responded
}

// incoming is a request of a peer.
type incoming struct {
	request  any
	snapshot io.Reader
	from     *transport.Hello
}

type receiver func(incoming) (response any, err error)

// with returns the same call with another request.
func (in incoming) with(request any) incoming {
	in.request = request
	return in
}

// newFilters returns the filters in the order in which a request passes them. A filter that waits comes before deposedLeader, and
// a filter that rejects a response comes before the filters that count responses.
func newFilters(t *Transport) []filter {
	return []filter{
		durableTerm{t: t},
		serverIdentity{},
		t.suspension,
		&nonVoters{t: t},
		deposedLeader{t: t},
		commitLimit{},
		t.timeoutNow,
		t.lease,
		&preVotes{t: t},
		anyCandidate{t: t},
		t.heartbeats,
		&heartbeatPace{t: t, followers: make(map[int32]*pacedFollower)},
		t.snapshots,
		t.replacedLog,
		&backoffLimit{t: t, unreachable: make(map[int32]*dialFailures)},
		observer{t: t},
	}
}

// passAll is embedded by filters, for the directions that do not concern them.
type passAll struct{}

func (passAll) beforeSend(*outgoing) error                      { return nil }
func (passAll) afterResponse(*outgoing) error                   { return nil }
func (passAll) afterFailure(*outgoing, error) bool              { return false }
func (passAll) receive(in incoming, next receiver) (any, error) { return next(in) }

// isHeartbeat reports whether a request carries neither entries nor a commit index.
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	namesLeader := a.Term != 0 && len(a.ID) != 0
	namesNoEntry := a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && a.LeaderCommitIndex == 0
	return namesLeader && namesNoEntry && len(a.Entries) == 0
}

// lastIndex returns the index up to which a follower that accepts the request has the leader's log.
func lastIndex(a *raft.AppendEntriesRequest) uint64 { return a.PrevLogEntry + uint64(len(a.Entries)) }

// accepted returns the request of an AppendEntries that has succeeded, and nil for any other call.
func (out *outgoing) accepted() *raft.AppendEntriesRequest {
	if resp, ok := out.response.(*raft.AppendEntriesResponse); !ok || !resp.Success {
		return nil
	}
	return out.request.(*raft.AppendEntriesRequest)
}
