package proxy

import "time"

// Quorum describes the Raft group of the catalog.
type Quorum struct {
	Leader    int32 // -1 if none is known
	Term      uint64
	Commit    uint64 // the leader's commit index
	Voters    []QuorumMember
	Observers []QuorumMember
}

// QuorumMember is a node's instance of the group.
type QuorumMember struct {
	Node             int32
	Commit           uint64    // its commit index in its last announcement
	LastAnnouncement time.Time // when that announcement came, zero if never
	CaughtUp         bool      // it then had what the leader had committed
}
