package filter

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// commitLimit keeps this invariant: a follower commits only entries that the request proves to be the leader's. So the commit
// index of a request is at most the index of its last entry (Raft paper, figure 2).
//
// A follower of the library commits whatever its own log has up to that index. Beyond the request, that may be the entries of a
// deposed leader. The sender and the receiver both apply the limit.
type commitLimit struct{ passAll }

func (commitLimit) beforeSend(out *outgoing) error {
	out.request = limitCommitIndex(out.request)
	return nil
}

func (commitLimit) receive(in incoming, next receiver) (any, error) {
	return next(in.with(limitCommitIndex(in.request)))
}

func limitCommitIndex(request any) any {
	a, ok := request.(*raft.AppendEntriesRequest)
	if !ok || a.LeaderCommitIndex <= lastIndex(a) {
		return request
	}

	limited := *a
	limited.LeaderCommitIndex = lastIndex(a)
	return &limited
}

// deposedLeader keeps this invariant: only the leader of a term sends AppendEntries and InstallSnapshot in that term.
//
// The library's replication goroutines outlive their term. They go on reading the log while the next leader overwrites it, so a
// request could join one leader's previous entry to another's entries, against the Log Matching property. They also send
// heartbeats while a request hangs, which keeps the follower from electing a leader. The term grows before the log changes, so a
// request that passes here was read from this leader's own log.
type deposedLeader struct {
	passAll
	t *Transport
}

var errDeposed = errors.New("this node no longer leads in that term")

func (f deposedLeader) beforeSend(out *outgoing) error {
	var term uint64
	switch req := out.request.(type) {
	case *raft.AppendEntriesRequest:
		term = req.Term
	case *raft.InstallSnapshotRequest:
		term = req.Term
	default:
		return nil
	}

	if !f.t.leads(term) {
		return errDeposed
	}
	return nil
}

// nonVoters keeps this invariant: a server that cannot start an election never has a log that makes it refuse every candidate.
//
// A server that is no voter in its own configuration does not become a candidate, but a candidate with another configuration may
// need its vote. So two kinds of entries wait until a majority of the voters has them:
//
//   - A server gets its own removal only when that is committed.
//   - A learner gets entries only when the leader has committed one in its term. Otherwise the learner could be the only server
//     that has seen this term, while a voter holds the learner's promotion from an earlier term.
type nonVoters struct {
	passAll
	t           *Transport
	committedIn atomic.Uint64 // a term in which this leader has committed an entry
}

// commitPoll is the interval for polling the commit index. The library does not signal when the index changes.
const commitPoll = 5 * time.Millisecond

func (f *nonVoters) beforeSend(out *outgoing) error {
	a, ok := out.request.(*raft.AppendEntriesRequest)
	if !ok || len(a.Entries) == 0 {
		return nil
	}

	removal := removalOf(out.to.ID, a)
	for f.t.raft.CommitIndex() < removal || !f.hasCommittedIn(a.Term) && !slices.Contains(f.t.voters(), out.to.ID) {
		if !f.t.leads(a.Term) {
			return errDeposed
		}
		if !watch.Pause(out.ctx, commitPoll) {
			return raft.ErrTransportShutdown
		}
	}
	return nil
}

func (f *nonVoters) hasCommittedIn(term uint64) bool {
	if f.committedIn.Load() == term {
		return true
	}

	var entry raft.Log
	if commit := f.t.raft.CommitIndex(); commit == 0 || f.t.cfg.Log.GetLog(commit, &entry) != nil || entry.Term != term {
		return false
	}
	f.committedIn.Store(term)
	return true
}

// removalOf returns the index of the request's last configuration that does not include a server, or 0. Configurations of earlier
// terms do not count: if the leader replicates to the server at all, a later configuration has added the server, so the earlier
// ones are committed.
func removalOf(id raft.ServerID, a *raft.AppendEntriesRequest) (index uint64) {
	for _, e := range a.Entries {
		if e.Type == raft.LogConfiguration && e.Term == a.Term && !hasServer(raft.DecodeConfiguration(e.Data).Servers, id) {
			index = e.Index
		}
	}
	return index
}

// observer changes nothing. It reports the followers' match indexes and the duration of votes, which the library does not expose.
type observer struct {
	passAll
	t *Transport
}

func (f observer) afterResponse(out *outgoing) error {
	if vote, ok := out.request.(*raft.RequestVoteRequest); ok {
		f.t.cfg.OnVote(vote.Term, time.Since(out.sent))
	}
	if a := out.accepted(); a != nil && lastIndex(a) > 0 { // a heartbeat proves nothing
		f.t.cfg.OnMatch(transport.NodeOf(out.to.ID), a.Term, lastIndex(a))
	}
	return nil
}
