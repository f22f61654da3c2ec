package backlog

import (
	"maps"
	"time"
)

// voteLifetime is how long a truncation vote is valid. The truncation may be committed late if the leader loses its
// quorum, so this exceeds the longest wait of a producer for its response (proxy.maxProduceWait).
const voteLifetime = 6 * time.Minute

// TruncationVote is a promise to a node that wants to truncate a refused batch: this node will append neither that batch nor a
// later one.
type TruncationVote struct {
	Offset int64  // of the batch
	Index  uint64 // Raft index of the batch; 0 if the requester sent none
	until  time.Time
	pauses bool // all appends must pause; otherwise only a copy from a peer could bring the batch
}

// TruncationVotes are a partition's votes, by requesting node. Guarded by apply's lane.mu.
type TruncationVotes map[int32]TruncationVote

// Add records a vote for a node, in place of an earlier one.
func (t *TruncationVotes) Add(to int32, offset int64, index uint64, pauses bool) {
	if *t == nil {
		*t = make(TruncationVotes)
	}
	(*t)[to] = TruncationVote{offset, index, time.Now().Add(voteLifetime), pauses}
}

func (t TruncationVotes) Drop(obsolete func(*TruncationVote) bool) {
	maps.DeleteFunc(t, func(_ int32, v TruncationVote) bool { return obsolete(&v) })
}

func (t TruncationVotes) dropExpired() {
	t.Drop(func(v *TruncationVote) bool { return !time.Now().Before(v.until) })
}

// Pause reports whether a vote forbids every append.
func (t TruncationVotes) Pause() bool {
	t.dropExpired()
	for _, v := range t {
		if v.pauses {
			return true
		}
	}
	return false
}

// Forbid reports whether a vote forbids appending a batch that was copied from a peer.
func (t TruncationVotes) Forbid(it *Item) bool {
	t.dropExpired()
	for _, v := range t {
		if it.End() > v.Offset {
			return true
		}
	}
	return false
}
