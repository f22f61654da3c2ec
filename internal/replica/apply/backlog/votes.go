package backlog

import (
	"maps"
	"time"
)

// voteLifetime is how long a truncation vote is valid. The truncation may be committed late if the leader loses its
// quorum, so this exceeds the longest wait of a producer for its response (proxy.maxProduceWait).
const voteLifetime = 6 * time.Minute

// TruncationVote is a lane's promise to a node that wants to truncate: it appends neither the batch nor a later one.
type TruncationVote struct {
	Offset int64  // of the batch
	Index  uint64 // of its entry; 0 if the node has not sent it
	until  time.Time
	pauses bool // all appends must pause; otherwise only a copy from a peer could bring the batch
}

// TruncationVotes are a lane's votes, by the node that asked. The lane's mu guards them.
type TruncationVotes map[int32]TruncationVote

// Add records a vote for a node, in place of an earlier one.
func (p *TruncationVotes) Add(to int32, offset int64, index uint64, pauses bool) {
	if *p == nil {
		*p = make(TruncationVotes)
	}
	(*p)[to] = TruncationVote{offset, index, time.Now().Add(voteLifetime), pauses}
}

// Drop removes the votes that are over.
func (p TruncationVotes) Drop(over func(*TruncationVote) bool) {
	maps.DeleteFunc(p, func(_ int32, v TruncationVote) bool { return over(&v) })
}

func (p TruncationVotes) dropExpired() {
	p.Drop(func(v *TruncationVote) bool { return !time.Now().Before(v.until) })
}

// Pause reports whether a vote forbids every append.
func (p TruncationVotes) Pause() bool {
	p.dropExpired()
	for _, v := range p {
		if v.pauses {
			return true
		}
	}
	return false
}

// Forbid reports whether a vote forbids appending a batch that was copied from a peer.
func (p TruncationVotes) Forbid(it *Item) bool {
	p.dropExpired()
	for _, v := range p {
		if it.End() > v.Offset {
			return true
		}
	}
	return false
}
