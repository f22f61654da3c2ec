package fitness

import (
	"fmt"
	"time"
)

// How far a broker may lag depends on the purpose:
//
//	to replace a leader that must step down   CaughtUp          FarBehind entries
//	to take over when no client may notice    Current           and Late, and MaxRaftLag
//	to serve consumers as a follower          Progress.Serves   it had everything maxFollowerLag ago
//	to count as a complete replica            package safety    it has all that is older than MaxCompleteLag
//	to let the next node restart              CheckRestartLag   MaxCompleteLag, and FarBehind entries
//	to be promoted to a voter                 MayVote           FarBehind entries, and all up to a mark
//	to let another replica be removed         Has               all up to an index
//	to stop being excused                     HasDurably        and has flushed what its Raft log has trimmed
const (
	// FarBehind is the lag, in entries, above which a broker counts as behind. With less lag, a broker catches up within the time
	// that a leadership transfer takes.
	FarBehind = 64
	// Late is the lag at which a broker stops counting as current.
	Late = 500 * time.Millisecond
	// MaxRaftLag is how long after the leader a follower may apply an entry, and still keep up. Slow disks add to it.
	MaxRaftLag = time.Second
	// maxFollowerLag corresponds to Kafka's replica.lag.time.max.ms. It equals the lifetime of an announcement.
	maxFollowerLag = 1500 * time.Millisecond
	// MaxCompleteLag is the most lag with which a replica counts as complete. The Raft logs have the newer records.
	MaxCompleteLag = 3 * time.Second
)

// Replica is a node's reported state in one Raft group.
type Replica struct {
	Group      uint32
	Role       string
	Applied    uint64 // by its state machine
	Broker     uint64 // its broker has every entry up to this one
	Durable    uint64 // and up to this one on disk
	Checkpoint uint64 // its Raft log may be trimmed up to here; 0 without a witness

	Lag        time.Duration // the age of the oldest entry that its broker does not have yet
	RecentLag  time.Duration // the higher of Lag and its recent peak
	Slow       bool
	BackingOff bool // the node has lost leadership through a failure, and must not be given any yet

	Offline    int // partitions that its broker cannot serve now
	Incomplete int // the offline partitions without a complete replica
}

// Leader is the current leader, with which candidates are compared.
type Leader struct {
	Replica
	// AppliedBefore is the leader's applied index as of MaxRaftLag ago.
	AppliedBefore uint64
	Commit        time.Duration // see Paces.AtBest
}

func (r Replica) Follows() bool { return r.Role == "follower" }

// CaughtUp says whether a follower's broker has everything that is applied, or nearly.
func (r Replica) CaughtUp(applied uint64) bool { return r.Follows() && near(r.Broker, applied) }

func near(has, wanted uint64) bool { return has+FarBehind >= wanted }

// keepsUpWith compares a follower's applied index with the leader's. Lag alone would miss the entries that the follower has
// not received.
func (r Replica) keepsUpWith(l Leader) bool { return r.Follows() && r.Applied >= l.AppliedBefore }

// Current reports whether a broker is so close behind the leader that no client would notice a leadership transfer to its node. Even
// a few entries may be old, so the lag in time counts too.
func (r Replica) Current(l Leader) bool {
	return r.CaughtUp(l.Applied) && r.keepsUpWith(l) && r.Incomplete == 0 && !r.Slow && !r.BackingOff && r.RecentLag < Late
}

// CheckRestartLag returns why a node lags too much for another node to be restarted, or nil. applied is the node's current applied
// index, which may be newer than its report.
func (r Replica) CheckRestartLag(applied, leaderApplied uint64) error {
	switch {
	case !near(applied, leaderApplied):
		return fmt.Errorf("its log is %d entries behind in Raft group %d", leaderApplied-applied, r.Group)
	case !near(r.Broker, r.Applied):
		return fmt.Errorf("its broker is %d entries behind in Raft group %d", r.Applied-r.Broker, r.Group)
	case r.Lag > MaxCompleteLag:
		return fmt.Errorf("its broker lags in Raft group %d by %.1f s", r.Group, r.Lag.Seconds())
	}
	return nil
}

// MayVote reports whether a learner's broker is nearly up to date, and has reached mark, the applied index when its promotion
// was first considered. Both are needed: under constant load no broker has every entry, and in a quiet group even an empty
// broker is only a few entries behind.
func (r Replica) MayVote(mark, applied uint64) bool { return r.CaughtUp(applied) && r.Has(mark) }

// Has says whether a broker has every entry up to index, in every partition.
func (r Replica) Has(index uint64) bool { return r.Offline == 0 && r.Broker >= index }

// HasDurably is like Has, but the broker must also have flushed the entries that its Raft log may have dropped.
func (r Replica) HasDurably(index uint64) bool { return r.Has(index) && r.Durable >= r.Checkpoint }

// Progress is how closely another node's broker follows this node's state machine. Under constant load a broker
// never has everything. It keeps up if it soon has what was applied a moment ago (Kafka:
// Replica.lastCaughtUpTimeMs). The zero value means that there was no announcement yet.
type Progress struct {
	applied  uint64 // by this node, when the last announcement arrived
	at       time.Time
	caughtUp time.Time // when that broker last had everything that was applied here
}

// Next returns the progress after an announcement, given the peer's broker index and the local applied index.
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
