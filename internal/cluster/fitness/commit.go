package fitness

import (
	"slices"
	"time"
)

const (
	// SlowCommit is the time of a commit, or of a write to disk, from which it counts as slow.
	SlowCommit = 100 * time.Millisecond
	// QuickCommit is the time below which it stops counting as slow. The gap keeps leadership from moving back and forth.
	QuickCommit = SlowCommit * 3 / 4
	// slowerBy is the factor by which a node may commit more slowly than the leader, and still be given a group. It is well
	// below fasterBy, so that the node does not hand the group straight back.
	slowerBy = 2
)

// Pace is what a voter adds to the time of a commit.
type Pace struct {
	// LeastSync and MostSync are the bounds of its disk's usual write time in the last seconds.
	LeastSync, MostSync time.Duration
	RoundTrips          map[int32]time.Duration // to the peers that it reaches
}

// Paces has an entry for each voter of a Raft group. It is nil for one that is silent, or of an older release.
//
// A leader sends an entry while it writes it. So a commit takes the leader's own write, or the time until enough followers have
// stored the entry and said so, whichever is longer. A leader is judged by its best time and a candidate by its worst: disks
// that are slow in turn move nothing.
type Paces map[int32]*Pace

// AtBest returns the least time that a commit has lately taken under a leader. What is unknown counts as no time.
func (p Paces) AtBest(leader int32) time.Duration {
	took, _ := p.commit(leader, func(voter *Pace) (time.Duration, bool) {
		if voter == nil {
			return 0, true
		}
		return voter.LeastSync, true
	})
	return took
}

// AtWorst returns the most time that a commit would take if a candidate led. Unknown is not fast: unless a majority is known,
// it is no less than under the present leader.
func (p Paces) AtWorst(candidate, leader int32) time.Duration {
	took, known := p.commit(candidate, func(voter *Pace) (time.Duration, bool) {
		if voter == nil {
			return 0, false
		}
		return voter.MostSync, true
	})
	if !known {
		return max(took, p.AtBest(leader))
	}
	return took
}

// commit returns only the leader's own write, and false, if too few followers count.
func (p Paces) commit(leader int32, syncOf func(*Pace) (took time.Duration, counts bool)) (took time.Duration, known bool) {
	if p[leader] == nil {
		return 0, false
	}
	own, _ := syncOf(p[leader])

	var stored []time.Duration
	for id, voter := range p {
		trip, reached := p[leader].RoundTrips[id]
		if write, counts := syncOf(voter); id != leader && reached && counts {
			stored = append(stored, trip+write)
		}
	}

	needed := len(p) / 2
	if needed == 0 || len(stored) < needed {
		return own, needed == 0
	}
	slices.Sort(stored)
	return max(own, stored[needed-1]), true
}

// wait is how long a producer would wait if the candidate led.
func (c Candidate) wait() time.Duration { return c.Commit + c.Replica.RecentLag }

// slowerThan reports whether producers would notice the candidate's disk, or its distance.
func (c Candidate) slowerThan(commit time.Duration) bool {
	return c.Commit >= QuickCommit && c.Commit > slowerBy*commit
}

// fasterThan reports whether the candidate is much faster at a stage where the leader is slow, and faster in all.
func (c Candidate) fasterThan(l Leader) bool {
	byBroker := l.BrokerIsSlow() && c.Replica.RecentLag < l.Lag/fasterBy
	byCommit := l.Commit >= SlowCommit && c.Commit < l.Commit/fasterBy
	return (byBroker || byCommit) && c.wait() < l.Commit+l.Lag
}

// BrokerIsSlow reports whether producers wait for the leader's broker now, and have for a while.
func (l Leader) BrokerIsSlow() bool { return l.Slow && l.Lag >= Late }
