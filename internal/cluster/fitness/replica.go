package fitness

import (
	"fmt"
	"time"
)

// How close a broker must be depends on what it is wanted for:
//
//	to take over from a leader that must go   CaughtUp          FarBehind entries
//	to take over when no client may notice    Current           and Late, and MaxRaftLag
//	to serve consumers as a follower          Progress.Serves   it had everything maxFollowerLag ago
//	to let the next node restart              StandIn           FarBehind entries, and maxStandInLag
//	to get a vote                             MayVote           FarBehind entries, and all up to a mark
//	to make another copy dispensable          Has               all up to an index
//	to end an excuse                          HasDurably        and on disk what its log has dropped
const (
	// FarBehind is the lag, in entries, above which a broker counts as behind. Up to there it gets the
	// rest within the time that a transfer of leadership takes.
	FarBehind = 64
	// Late is the lag from which a broker does not count as current.
	Late = 500 * time.Millisecond
	// MaxRaftLag is how long after the leader a follower may apply an entry, and still keep up.
	MaxRaftLag = time.Second
	// maxFollowerLag corresponds to Kafka's replica.lag.time.max.ms. It equals the lifetime of an announcement.
	maxFollowerLag = 1500 * time.Millisecond
	// maxStandInLag is how old an entry may be that the broker lacks.
	maxStandInLag = 3 * time.Second
)

// Replica is what a node announces of its instance of one Raft group.
type Replica struct {
	Group      uint32
	Role       string
	Applied    uint64 // by its state machine
	Broker     uint64 // its broker has every entry up to this one
	Durable    uint64 // and up to this one on disk
	Checkpoint uint64 // its log may lack the entries up to this one; 0 without a witness

	Lag        time.Duration // the age of the oldest entry that its broker lacks
	RecentLag  time.Duration // the same, now or a moment ago
	Slow       bool
	BackingOff bool // it led with a slow broker, and is not to lead again yet

	Offline    int // partitions that its broker cannot serve now
	Incomplete int // those of them without a complete replica
}

// Leader is the current leader, with which candidates are compared.
type Leader struct {
	Replica
	// AppliedBefore is its applied index of MaxRaftLag ago.
	AppliedBefore uint64
}

// Follows says whether the node follows the group.
func (r Replica) Follows() bool { return r.Role == "follower" }

// CaughtUp says whether a follower's broker has everything that is applied, or nearly.
func (r Replica) CaughtUp(applied uint64) bool { return r.Follows() && near(r.Broker, applied) }

func near(has, wanted uint64) bool { return has+FarBehind >= wanted }

// keepsUpWith looks at a follower's state machine. The lag that a follower reports does not count
// entries that it has not received.
func (r Replica) keepsUpWith(l Leader) bool { return r.Follows() && r.Applied >= l.AppliedBefore }

// Current says whether a broker is so close behind that no client would notice if its node took the group over.
// Even a few entries may be old, so the lag in time counts too.
func (r Replica) Current(l Leader) bool {
	return r.CaughtUp(l.Applied) && r.keepsUpWith(l) && r.Incomplete == 0 && !r.Slow && !r.BackingOff && r.RecentLag < Late
}

// StandIn returns why a node is too far behind to stand in for another, nil if it is not. applied is
// its applied index now, which may be newer than its announcement.
func (r Replica) StandIn(applied, leaderApplied uint64) error {
	switch {
	case !near(applied, leaderApplied):
		return fmt.Errorf("its log lacks %d entries of Raft group %d", leaderApplied-applied, r.Group)
	case !near(r.Broker, r.Applied):
		return fmt.Errorf("its broker lacks %d entries of Raft group %d", r.Applied-r.Broker, r.Group)
	case r.Lag > maxStandInLag:
		return fmt.Errorf("its broker lags in Raft group %d by %.1f s", r.Group, r.Lag.Seconds())
	}
	return nil
}

// MayVote says whether a learner's broker is nearly up to date, and has everything that was applied when
// its leader first considered it. Either alone is not enough: under constant load no broker has every
// entry, and in a quiet group an empty broker is only a few entries behind.
func (r Replica) MayVote(mark, applied uint64) bool { return r.CaughtUp(applied) && r.Has(mark) }

// Has says whether a broker has every entry up to index, in every partition.
func (r Replica) Has(index uint64) bool { return r.Offline == 0 && r.Broker >= index }

// HasDurably is Has for a broker that also has on disk what its node's log no longer holds.
func (r Replica) HasDurably(index uint64) bool { return r.Has(index) && r.Durable >= r.Checkpoint }

// Progress is how closely another node's broker follows this node's state machine. Under constant load a broker
// never has everything. It keeps up if it soon has what was applied a moment ago (Kafka:
// Replica.lastCaughtUpTimeMs). The zero value means that there was no announcement yet.
type Progress struct {
	applied  uint64 // by this node, when the last announcement arrived
	at       time.Time
	caughtUp time.Time // when that broker last had everything that was applied here
}

// Next takes an announcement that arrives now.
func (p Progress) Next(broker, applied uint64, now time.Time) Progress {
	next := Progress{applied, now, p.caughtUp}
	switch {
	case broker >= applied:
		next.caughtUp = now
	case broker >= p.applied:
		next.caughtUp = p.at
	}
	return next
}

// Serves says whether consumers may read from that broker.
func (p Progress) Serves(now time.Time) bool { return now.Sub(p.caughtUp) <= maxFollowerLag }
