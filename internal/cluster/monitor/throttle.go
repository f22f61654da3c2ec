package monitor

import (
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/replica/apply"
)

// A broker takes the transactions of a partition one request after the other, on a follower no faster than on the leader. So a
// follower that is behind may never catch up, and asks the leader to throttle those producers. This file decides when it asks.
// How much they are slowed is up to the leader, in internal/transactions.

const (
	// A follower that writes gainsAlone times what is committed, over tryAloneFor, needs no help.
	gainsAlone  = 3
	tryAloneFor = time.Second
	// Without the throttle, up to throttledBy times as much would be committed.
	throttledBy = 3
	// If transactions are a smaller share of its work, the throttle would not help.
	leastTransactional = 0.25
	// A broker that has written nothing for stillFor hangs, and would gain nothing.
	stillFor = 2 * time.Second
	// A follower that writes less than leastGain times what is committed, over judgeAfter, is too slow. It asks again after a
	// back-off, which doubles.
	leastGain          = 1.1
	judgeAfter         = 20 * time.Second
	minThrottleBackoff = time.Minute
	maxThrottleBackoff = time.Hour
)

// throttleNeed follows the local broker's backlog of transactions in one Raft group. announceLoop owns it.
type throttleNeed struct {
	last   map[fsm.TP]lateness
	asking bool

	// The present measurement, of the late partitions.
	began time.Time
	work  apply.Work

	backoff   time.Duration
	notBefore time.Time
}

// lateness is what is remembered of a partition with a backlog.
type lateness struct {
	apply.Backlog
	committedAt, writtenAt time.Time // when each count last rose

	// Its speed counts from base, which moves on every judgeAfter: a fast start says nothing about now.
	base, nextBase apply.Work
	movedAt        time.Time
}

// note takes a sample, and returns the partitions to throttle. current is false while the node still reads older entries of the
// Raft log, whose rate is not that of the producers.
func (n *throttleNeed) note(now time.Time, backlogs map[fsm.TP]apply.Backlog, marks *commitMarks, current bool) partitionSet {
	moving, lag := n.measure(now, backlogs, marks)
	written, committed := float64(n.work.Written), float64(n.work.Committed)
	transactional := float64(n.work.Transactional)

	switch took := now.Sub(n.began); {
	case lag == 0:
		n.begin(now, false)
	case n.asking && took < judgeAfter:
	case n.asking && written > leastGain*committed:
		n.begin(now, throttledBy*transactional > leastTransactional*written && written < gainsAlone*throttledBy*committed)
	case n.asking:
		n.giveUp(now)
	case lag < fitness.MaxCompleteLag, moving == nil, !current, now.Before(n.notBefore):
		n.begin(now, false)
	case took >= tryAloneFor:
		n.begin(now, transactional > leastTransactional*written && written < gainsAlone*committed)
	}

	if !n.asking || moving == nil {
		return nil
	}
	return newPartitionSet(moving)
}

// measure adds the work of the late partitions since the last sample. It returns those that the broker writes to, and the longest
// lag, 0 if none is late.
func (n *throttleNeed) measure(now time.Time, backlogs map[fsm.TP]apply.Backlog, marks *commitMarks) (moving []fsm.TP, longest time.Duration) {
	last := n.last
	n.last = make(map[fsm.TP]lateness, len(backlogs))
	for tp, b := range backlogs {
		before, known := last[tp]
		if !known || b.Committed < before.Committed || b.Written < before.Written { // a new lane counts from 0
			before = lateness{Backlog: b}
		}
		p := before.advance(now, b)
		n.last[tp] = p

		lag := marks.age(now, b.Oldest-1)
		if lag < fitness.Late || !p.chases(now) {
			continue
		}

		longest = max(longest, lag)
		n.work.Committed += b.Committed - before.Committed
		n.work.Written += b.Written - before.Written
		n.work.Transactional += b.Transactional - before.Transactional
		if now.Sub(p.writtenAt) < stillFor {
			moving = append(moving, tp)
		}
	}
	return moving, longest
}

// chases reports whether the broker races the partition's producers. A partition that has hardly any, or that waits for its copy,
// says nothing about the others.
func (p lateness) chases(now time.Time) bool {
	outruns := p.Written-p.base.Written > gainsAlone*throttledBy*(p.Committed-p.base.Committed)
	return !outruns && now.Sub(p.committedAt) < judgeAfter && now.Sub(p.writtenAt) < judgeAfter
}

func (p lateness) advance(now time.Time, b apply.Backlog) lateness {
	switch {
	case p.writtenAt.IsZero():
		p.base, p.nextBase, p.movedAt = p.Work, p.Work, now
	case now.Sub(p.movedAt) >= judgeAfter:
		p.base, p.nextBase, p.movedAt = p.nextBase, p.Work, now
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
	n.asking, n.began, n.work = asking, now, apply.Work{}
}

func (n *throttleNeed) giveUp(now time.Time) {
	if now.Sub(n.notBefore) > maxThrottleBackoff {
		n.backoff = 0
	}

	n.backoff = min(max(2*n.backoff, minThrottleBackoff), maxThrottleBackoff)
	n.notBefore = now.Add(n.backoff)
	n.begin(now, false)
}

// ownThrottled returns the partitions whose transactional producers this node wants throttled. A leader wants none: they wait for
// its broker anyway.
func (m *Monitor) ownThrottled(rep *GroupReport, leading bool, backlogs map[fsm.TP]apply.Backlog) partitionSet {
	if leading {
		backlogs = nil
	}
	return m.own.paces[rep.Group].throttle.note(time.Now(), backlogs, &m.own.commitMarks[rep.Group], !rep.Missing.All)
}

// Throttled returns a follower that wants the transactional producers of a partition throttled, 0 if none does. clock is the
// transaction coordinator's, so it is about the same on all leaders. Any goroutine.
func (m *Monitor) Throttled(group uint32, tp fsm.TP) (follower int32, clock time.Time) {
	for id, a := range m.Announcements() {
		if a.Groups[group].Throttled.has(tp) {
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
	return follower, time.UnixMilli(coordinator.Clock.WallMs).Add(time.Since(coordinator.receivedAt))
}
