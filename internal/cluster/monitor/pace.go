package monitor

import (
	"math"
	"slices"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/replica/apply"
)

const (
	// recentFor is how long RecentlyLate stays set after the broker last lagged.
	recentFor = 10 * time.Second
	// peakHalfLife is the decay of the peak lag. The peak is needed because even a slow broker shows no lag just after a
	// response.
	peakHalfLife = time.Second
)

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
func (p *pace) note(now time.Time, lag float64, serving bool) announce.PaceReport {
	p.peak = max(lag, p.peak*math.Exp2(-float64(now.Sub(p.peakAt))/float64(peakHalfLife)))
	p.peakAt = now
	if p.peak < .001 {
		p.peak = 0
	}
	lately := now.Sub(p.lastLate) < announce.SlowAfter
	if serving && lag >= fitness.Late.Seconds() {
		if !lately {
			p.firstLate = now
		}
		p.lastLate = now
		lately = true
	}
	slow := lately && p.lastLate.Sub(p.firstLate) >= announce.SlowAfter
	return announce.PaceReport{Slow: slow, RecentlyLate: now.Sub(p.lastLate) < recentFor, Peak: p.peak}
}

// ownPace samples the local broker's lag in a group.
func (m *Monitor) ownPace(rep *announce.GroupReport, offline []apply.PartitionStatus) announce.PaceReport {
	now := time.Now()
	out := m.own.paces[rep.Group].note(now, rep.LagSeconds, m.cfg.Broker().Up && !slices.ContainsFunc(offline, explainsLag))
	out.AppliedBefore = m.own.commitMarks[rep.Group].appliedAt(now.Add(-announce.RaftLagAllowed(m.Announcements())))
	return out
}

// explainsLag reports whether an offline partition may explain a lag. A quarantined one cannot, because it receives no batches.
func explainsLag(p apply.PartitionStatus) bool { return !p.State.IsQuarantined() }

// LagsAsFollower says whether this node follows a group with a broker that does not keep up. No
// producer waits for that broker. Any goroutine.
func (m *Monitor) LagsAsFollower(group uint32) bool {
	own := m.Announcements()[m.cfg.Self]
	if own == nil || int(group) >= len(own.Groups) {
		return false
	}
	rep := &own.Groups[group]
	return rep.Role == "follower" && rep.LagSeconds >= announce.SlowAfter.Seconds()
}
