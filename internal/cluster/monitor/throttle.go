package monitor

import (
	"math"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

// A broker writes the transactions of a partition one request at a time, and a follower's broker is no faster than the leader's. A
// follower that is behind may therefore never catch up, so it asks the leader to throttle the transactional producers. This file
// decides when the follower asks. The leader decides how much to slow them, in internal/transactions.

const (
	// A follower needs no throttle if it writes unaidedCatchUpFactor times as fast as the group commits, measured over
	// unaidedTrialPeriod.
	unaidedCatchUpFactor = 3
	unaidedTrialPeriod   = time.Second
	// The throttle divides the commit rate by at most maxThrottleFactor.
	maxThrottleFactor = 3
	// If transactions are less than this share of the broker's writes, the throttle would not help.
	minTransactionalShare = 0.25
	// A broker that has written nothing for brokerStalledAfter is stalled, and the throttle would not help it.
	brokerStalledAfter = 2 * time.Second
	// A follower stops asking for the throttle in two cases, both measured over measurementWindow. In the first, it writes less than
	// minCatchUpFactor times the commit rate, so it is too slow even with the throttle. In the second, the producers keep more than
	// maxRateKept of their rate, and the follower could catch up at their full rate too, so the throttle only adds latency. In both
	// cases the follower asks again after a backoff, which doubles each time.
	maxRateKept        = 0.8
	minCatchUpFactor   = 1.1
	measurementWindow  = 20 * time.Second
	minThrottleBackoff = time.Minute
	maxThrottleBackoff = time.Hour
	// The producers' own rate may change while they are throttled. To measure it again, the throttle pauses for remeasureFor
	// after each remeasureAfter.
	remeasureAfter = 5 * time.Minute
	remeasureFor   = 5 * time.Second
)

// throttleNeed tracks the local broker's backlog of transactions in one Raft group. announceLoop owns it.
type throttleNeed struct {
	last      map[fsm.TP]backlogState
	sampledAt time.Time
	asking    bool
	askedAt   time.Time        // when asking last became true
	asked     replicastate.Set // since the last sample

	// The current measurement, which covers the lagging partitions.
	began       time.Time
	work        apply.Work
	unthrottled float64 // what would have been committed without the throttle

	backoff     time.Duration
	notBefore   time.Time // the end of the back-off
	pausedUntil time.Time
}

// commitRate is a moving average, in which a sample loses weight with its age.
type commitRate struct{ committed, seconds float64 }

// age lets time pass. That does not change the rate, only the weight of the next samples.
func (r *commitRate) age(d time.Duration) {
	weight := math.Exp(-d.Seconds() / measurementWindow.Seconds())
	r.committed *= weight
	r.seconds *= weight
}

func (r *commitRate) add(committed uint64, d time.Duration) {
	r.committed += float64(committed)
	r.seconds += d.Seconds()
}

// over returns how much is committed in d at this rate, 0 if the rate is unknown.
func (r *commitRate) over(d time.Duration) float64 {
	if r.seconds == 0 {
		return 0
	}
	return r.committed / r.seconds * d.Seconds()
}

// backlogState is the state that is kept for a partition with a backlog.
type backlogState struct {
	apply.Backlog
	committedAt, writtenAt time.Time  // when each count last rose
	usual                  commitRate // while this node did not ask to throttle the partition

	// The broker's speed is measured from base, which advances every measurementWindow, so that a fast start does not distort it.
	base, nextBase apply.Work
	movedAt        time.Time
}

// note takes a sample, and returns the partitions to throttle. current is false while the node still reads older entries of the
// Raft log, whose rate is not that of the producers.
func (n *throttleNeed) note(now time.Time, backlogs map[fsm.TP]apply.Backlog, marks *commitMarks, current bool) replicastate.Set {
	moving, lag := n.measure(now, backlogs, marks, current)
	written := float64(n.work.Written)
	committed := float64(n.work.Committed)
	transactional := float64(n.work.Transactional)

	switch took := now.Sub(n.began); {
	case lag == 0:
		n.begin(now, false)
	case n.asking && took < measurementWindow:
	case n.asking && written <= minCatchUpFactor*committed:
		n.backOff(now)
	case n.asking && committed > maxRateKept*n.unthrottled && written > minCatchUpFactor*n.unthrottled:
		n.backOff(now)
	case n.asking && now.Sub(n.askedAt) >= remeasureAfter:
		n.pausedUntil = now.Add(remeasureFor)
		n.begin(now, false)
	case n.asking:
		n.begin(now, maxThrottleFactor*transactional > minTransactionalShare*written && written < unaidedCatchUpFactor*maxThrottleFactor*committed)
	case lag < fitness.MaxCompleteLag, moving == nil, !current, now.Before(n.notBefore):
		n.begin(now, false)
	case took >= unaidedTrialPeriod && !now.Before(n.pausedUntil):
		n.begin(now, transactional > minTransactionalShare*written && written < unaidedCatchUpFactor*committed)
	}

	n.asked = nil
	if n.asking && moving != nil {
		n.asked = replicastate.SetOf(moving...)
	}
	return n.asked
}

// measure adds the work of the lagging partitions since the last sample. It returns the lagging partitions to which the broker is
// writing, and the longest lag, which is 0 if none lags.
func (n *throttleNeed) measure(now time.Time, backlogs map[fsm.TP]apply.Backlog, marks *commitMarks, current bool) (moving []fsm.TP, longest time.Duration) {
	last := n.last
	passed := now.Sub(n.sampledAt)
	n.sampledAt = now
	n.last = make(map[fsm.TP]backlogState, len(backlogs))
	for tp, b := range backlogs {
		before, known := last[tp]
		if !known || b.Committed < before.Committed || b.Written < before.Written { // the counters of a reopened partition start at 0
			before = backlogState{Backlog: b}
			known = false
		}
		p := before.advance(now, b)
		p.usual.age(passed)
		if known && current && !n.asked.Has(tp) {
			p.usual.add(b.Committed-before.Committed, passed)
		}
		n.last[tp] = p

		lag := marks.age(now, b.Oldest-1)
		if lag < fitness.Late || !p.competesWithProducers(now) {
			continue
		}

		longest = max(longest, lag)
		n.work.Committed += b.Committed - before.Committed
		n.unthrottled += p.usual.over(passed)
		n.work.Written += b.Written - before.Written
		n.work.Transactional += b.Transactional - before.Transactional
		if now.Sub(p.writtenAt) < brokerStalledAfter {
			moving = append(moving, tp)
		}
	}
	return moving, longest
}

// competesWithProducers reports whether the broker is racing the partition's producers to catch up. It is false for a partition that
// gets hardly any new records, or that waits for its copy, because its rates say nothing about the other partitions.
func (p backlogState) competesWithProducers(now time.Time) bool {
	outruns := p.Written-p.base.Written > unaidedCatchUpFactor*maxThrottleFactor*(p.Committed-p.base.Committed)
	return !outruns && now.Sub(p.committedAt) < measurementWindow && now.Sub(p.writtenAt) < measurementWindow
}

func (p backlogState) advance(now time.Time, b apply.Backlog) backlogState {
	switch {
	case p.writtenAt.IsZero():
		p.base = p.Work
		p.nextBase = p.Work
		p.movedAt = now
	case now.Sub(p.movedAt) >= measurementWindow:
		p.base = p.nextBase
		p.nextBase = p.Work
		p.movedAt = now
	}

	if b.Committed > p.Committed {
		p.committedAt = now
	}
	if b.Written > p.Written {
		p.writtenAt = now
	}

	p.Backlog = b
	return p
}

// begin starts the next measurement.
func (n *throttleNeed) begin(now time.Time, asking bool) {
	if asking && !n.asking {
		n.askedAt = now
	}
	n.asking = asking
	n.began = now
	n.work = apply.Work{}
	n.unthrottled = 0
}

func (n *throttleNeed) backOff(now time.Time) {
	if now.Sub(n.notBefore) > maxThrottleBackoff {
		n.backoff = 0
	}

	n.backoff = min(max(2*n.backoff, minThrottleBackoff), maxThrottleBackoff)
	n.notBefore = now.Add(n.backoff)
	n.begin(now, false)
}

// ownThrottled returns the partitions whose transactional producers this node wants throttled. A leader asks for none, because
// producers wait for its broker anyway.
func (m *Monitor) ownThrottled(rep *announce.GroupReport, leading bool, backlogs map[fsm.TP]apply.Backlog) replicastate.Set {
	if leading {
		backlogs = nil
	}
	return m.own.paces[rep.Group].throttle.note(time.Now(), backlogs, &m.own.commitMarks[rep.Group], rep.Table.Others == replicastate.Ready)
}

// Throttled returns a follower that wants the transactional producers of a partition throttled, or 0 if none does. clock is the
// transaction coordinator's time, so it is about the same on all leaders. Any goroutine.
func (m *Monitor) Throttled(group uint32, tp fsm.TP) (follower int32, clock time.Time) {
	for id, a := range m.Announcements() {
		if a.Groups[group].Throttled.Has(tp) {
			follower = max(follower, id)
		}
	}
	if follower == 0 {
		return 0, time.Time{}
	}

	coordinator := m.Known()[m.node.Catalog().Leader.Get()]
	if coordinator == nil || coordinator.Clock.WallMs == 0 {
		return 0, time.Time{}
	}
	return follower, time.UnixMilli(coordinator.Clock.WallMs).Add(time.Since(coordinator.Receipt.At))
}
