package monitor

import (
	"math"
	"slices"
	"time"

	"lockstep/internal/cluster/fitness"
	"lockstep/internal/replica/apply"
)

const (
	// SlowAfter: a broker is slow if it is late again and again for so long, and until it has not
	// been late for as long. One pause does not make it slow.
	SlowAfter = 3 * time.Second
	// recentFor: a broker is recently late until it has not been late for so long.
	recentFor = 10 * time.Second
	// peakHalfLife is how fast a lag is forgotten. A broker that is slow at every request has
	// no lag just after each response.
	peakHalfLife = time.Second

	// A node that gave up a group for a slow broker backs off before it leads it again, twice as long
	// each time. Its broker may keep up only while it serves no consumers, or nobody writes.
	firstBackoff   = 5 * time.Second
	longestBackoff = 5 * time.Minute
	forgetBackoffs = 15 * time.Minute // after the end of the last one
)

// PaceReport says how well a node's broker keeps up with a group. Older builds do not send it.
type PaceReport struct {
	Slow         bool    `json:"slow,omitempty"`
	RecentlyLate bool    `json:"unsteady,omitempty"`
	BackingOff   bool    `json:"resting,omitempty"`      // it led with a slow broker, and is not to lead again yet
	Peak         float64 `json:"peak_seconds,omitempty"` // the highest lag, decaying by peakHalfLife

	// AppliedBefore is the node's applied index of fitness.MaxRaftLag ago. A node knows only its own.
	AppliedBefore uint64 `json:"-"`
}

// RecentLag is the lag of the node's broker, now or a moment ago.
func (rep *GroupReport) RecentLag() time.Duration {
	return seconds(max(rep.LagSeconds, rep.Pace.Peak))
}

// pace judges the lags of the local broker in one group. The goroutine that announces owns it.
type pace struct {
	peak   float64
	peakAt time.Time

	firstLate, lastLate time.Time
	ledSlowly           bool // at the last sample
	backoff             time.Duration
	backoffEnds         time.Time

	logEnds commitMarks // how fast the Raft log grows; only with a floor
}

// note takes a sample. It counts towards Slow only if the broker is serving: up, and with no
// partition that is being opened, compared or copied. Those have their own limits.
func (p *pace) note(now time.Time, lag float64, serving, leading bool) PaceReport {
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
	if p.ledSlowly && !leading {
		if now.Sub(p.backoffEnds) > forgetBackoffs {
			p.backoff = 0
		}
		p.backoff = min(max(2*p.backoff, firstBackoff), longestBackoff)
		p.backoffEnds = now.Add(p.backoff)
	}
	p.ledSlowly = slow && leading
	return PaceReport{Slow: slow, RecentlyLate: now.Sub(p.lastLate) < recentFor, BackingOff: now.Before(p.backoffEnds), Peak: p.peak}
}

// ownPace completes this node's report on a group.
func (c *Monitor) ownPace(rep *GroupReport, leading bool) PaceReport {
	now := time.Now()
	out := c.own.paces[rep.Group].note(now, rep.LagSeconds, c.cfg.Broker().Up && !rep.waitsForAPartition(), leading)
	out.AppliedBefore = c.own.commitMarks[rep.Group].appliedAt(now.Add(-fitness.MaxRaftLag))
	return out
}

// waitsForAPartition reports whether an offline partition may be the cause of a lag. One in quarantine gets no
// batches.
func (rep *GroupReport) waitsForAPartition() bool {
	return slices.ContainsFunc(rep.Offline, func(p apply.PartitionStatus) bool {
		return apply.State(p.State) != apply.StateQuarantined && apply.State(p.State) != apply.StateRebuilding
	})
}

// LagsAsFollower says whether this node follows a group with a broker that does not keep up. No
// producer waits for that broker. Any goroutine.
func (c *Monitor) LagsAsFollower(group uint32) bool {
	own := c.Announcements()[c.cfg.Self]
	if own == nil || int(group) >= len(own.Groups) {
		return false
	}
	rep := &own.Groups[group]
	return rep.Role == "follower" && rep.LagSeconds >= SlowAfter.Seconds()
}
