package fitness

import (
	"slices"
	"time"
)

const (
	// SlowCommit is the duration at which a commit, or a write to disk, counts as slow.
	SlowCommit = 100 * time.Millisecond
	// QuickCommit is the time below which it stops counting as slow. The gap keeps leadership from moving back and forth.
	QuickCommit = SlowCommit * 3 / 4
	// maxCommitSlowdown is how many times longer than the current leader a node may take to commit, and still receive leadership. It
	// is well below minSpeedup, so that the node does not immediately transfer leadership back.
	maxCommitSlowdown = 2
)

// Pace is a voter's contribution to the commit latency.
type Pace struct {
	// LeastSync and MostSync are the bounds of its disk's usual write time in the last seconds.
	LeastSync, MostSync time.Duration
	RoundTrips          map[int32]time.Duration // to the peers that it reaches
}

// Paces has an entry for each voter of a Raft group. The entry is nil if the voter is unreachable.
//
// A leader replicates an entry while it writes the entry to its own disk. A commit therefore takes the longer of two times: the
// leader's own write, and the time until enough followers have stored and acknowledged the entry. A leader is measured by its best
// time and a candidate by its worst, so leadership does not move when the disks take turns in being slow.
type Paces map[int32]*Pace

// AtBest returns the shortest recent commit latency under a leader. An unknown write time counts as zero.
func (p Paces) AtBest(leader int32) time.Duration {
	took, _ := p.commit(leader, func(voter *Pace) (time.Duration, bool) {
		if voter == nil {
			return 0, true
		}
		return voter.LeastSync, true
	})
	return took
}

// AtWorst returns the longest commit latency to expect if a candidate led. Unless the write times of a majority are known, the
// result is at least the latency under the current leader, so that missing data never makes a candidate look fast.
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

// commit estimates the commit latency under a leader. If the times of too few followers are known, it returns only the leader's own
// write time, and false.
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

// slowerThan reports whether the candidate's disk or network would make commits noticeably slower than the given latency.
func (c Candidate) slowerThan(commit time.Duration) bool {
	return c.Commit >= QuickCommit && c.Commit > maxCommitSlowdown*commit
}

// fasterThan reports whether the candidate is much faster at a stage where the leader is slow, and also faster in total.
func (c Candidate) fasterThan(l Leader) bool {
	byBroker := l.BrokerIsSlow() && c.Replica.RecentLag < l.Lag/minSpeedup
	byCommit := l.Commit >= SlowCommit && c.Commit < l.Commit/minSpeedup
	return (byBroker || byCommit) && c.wait() < l.Commit+l.Lag
}

// BrokerIsSlow reports whether producers wait for the leader's broker now, and have for a while.
func (l Leader) BrokerIsSlow() bool { return l.Slow && l.Lag >= Late }
