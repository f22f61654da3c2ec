package monitor

import (
	"math"
	"slices"
	"time"

	"lockstep/internal/cluster/fitness"
	"lockstep/internal/replica/apply"
)

const (
	// SlowAfter is how long a broker must lag repeatedly to count as slow, and how long it must keep up to stop counting as
	// slow. A single pause is not enough.
	SlowAfter = 3 * time.Second
	// recentFor is how long RecentlyLate stays set after the broker last lagged.
	recentFor = 10 * time.Second
	// peakHalfLife is the decay of the peak lag. The peak is needed because even a slow broker shows no lag just after a
	// response.
	peakHalfLife = time.Second
)

// PaceReport says how well a node's broker keeps up with a group.
type PaceReport struct {
	Slow         bool    `json:"slow,omitempty"`
	RecentlyLate bool    `json:"unsteady,omitempty"`
	BackingOff   bool    `json:"resting,omitempty"`      // it is not to be given leadership; see addLosses
	Peak         float64 `json:"peak_seconds,omitempty"` // the highest lag, decaying by peakHalfLife

	// AppliedBefore is the node's applied index as of fitness.MaxRaftLag ago. It is not sent to peers.
	AppliedBefore uint64 `json:"-"`
}

// RecentLag is the lag of the node's broker, now or a moment ago.
func (rep *GroupReport) RecentLag() time.Duration {
	return seconds(max(rep.LagSeconds, rep.Pace.Peak))
}

// pace tracks the local broker's lag in one Raft group. announceLoop owns it.
type pace struct {
	peak   float64
	peakAt time.Time

	firstLate, lastLate time.Time

	logEnds  commitMarks // samples of the Raft log's growth; only with a witness
	throttle throttleNeed
}

// note takes a sample. The sample counts towards Slow only if the broker is serving: it is up, and no partition is being opened,
// compared or copied. Those states have their own time limits.
func (p *pace) note(now time.Time, lag float64, serving bool) PaceReport {
	p.peak = max(lag, p.peak*math.Exp2(-float64(now.Sub(p.peakAt))/float64(peakHalfLife)))
	p.peakAt = now
	if p.peak < .001 {
		p.peak = 0
	}
	lately := now.Sub(p.lastLate) < SlowAfter
	if serving && lag >= fitness.Late.Seconds() {
		if !lately {
			p.firstLate = now
		}
		p.lastLate, lately = now, true
	}
	slow := lately && p.lastLate.Sub(p.firstLate) >= SlowAfter
	return PaceReport{Slow: slow, RecentlyLate: now.Sub(p.lastLate) < recentFor, Peak: p.peak}
}

// ownPace samples the local broker's lag in a group.
func (m *Monitor) ownPace(rep *GroupReport) PaceReport {
	now := time.Now()
	out := m.own.paces[rep.Group].note(now, rep.LagSeconds, m.cfg.Broker().Up && !rep.waitsForAPartition())
	out.AppliedBefore = m.own.commitMarks[rep.Group].appliedAt(now.Add(-raftLagAllowed(m.Announcements())))
	return out
}

// waitsForAPartition reports whether an offline partition may explain the lag. A quarantined partition cannot, because it receives
// no batches.
func (rep *GroupReport) waitsForAPartition() bool {
	return slices.ContainsFunc(rep.Offline, func(p apply.PartitionStatus) bool {
		return apply.State(p.State) != apply.StateQuarantined && apply.State(p.State) != apply.StateRebuilding
	})
}

// LagsAsFollower says whether this node follows a group with a broker that does not keep up. No
// producer waits for that broker. Any goroutine.
func (m *Monitor) LagsAsFollower(group uint32) bool {
	own := m.Announcements()[m.cfg.Self]
	if own == nil || int(group) >= len(own.Groups) {
		return false
	}
	rep := &own.Groups[group]
	return rep.Role == "follower" && rep.LagSeconds >= SlowAfter.Seconds()
}
