package transport

import (
	"github.com/hashicorp/raft"

	"lockstep/internal/sys/mutant"
)

// limitCommitIndex returns a request whose commit index is at most the index of its last entry (Raft paper, figure 2).
//
// A hashicorp/raft follower commits whatever its own log has up to that index. Beyond the request, that may be the entries of a
// deposed leader. Both the sender and the receiver apply the limit, so that either may be of an older release.
func limitCommitIndex(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	proven := req.PrevLogEntry + uint64(len(req.Entries))
	if req.LeaderCommitIndex <= proven || len(req.Entries) == 0 && mutant.On(mutant.CommitUnproven) {
		return req
	}

	limited := *req
	limited.LeaderCommitIndex = proven
	return &limited
}
