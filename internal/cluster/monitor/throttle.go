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
	// A broker that has written nothing for stillFor hangs, and would gain nothing.
	stillFor = 2 * time.Second
	// A follower that has not gained in judgeAfter is too slow. It asks again after a back-off, which doubles.
	judgeAfter         = 20 * time.Second
	minThrottleBackoff = time.Minute
	maxThrottleBackoff = time.Hour
)

// throttleNeed follows the local broker's backlog of transactions in one Raft group. announceLoop owns it.
type throttleNeed struct {
	asking bool
	from   loadSample // where the present measurement began
	moved  loadSample // when the broker was last seen to write

	backoff   time.Duration
	notBefore time.Time
}

type loadSample struct {
	at                 time.Time
	committed, written uint64
}

// note takes a sample, and reports whether to ask for the throttle. lag is that of the partition that is furthest behind.
func (n *throttleNeed) note(now loadSample, lag time.Duration) bool {
	if now.written != n.moved.written {
		n.moved = now
	}
	moving := now.at.Sub(n.moved.at) < stillFor
	committed, written, took := now.committed-n.from.committed, now.written-n.from.written, now.at.Sub(n.from.at)

	switch {
	case lag < fitness.Late:
		n.asking, n.from = false, now
	case n.asking && took >= judgeAfter:
		n.judge(now, written > committed)
	case n.asking:
	case lag < fitness.MaxCompleteLag, !moving, now.at.Before(n.notBefore):
		n.from = now
	case took >= tryAloneFor:
		n.asking, n.from = written < gainsAlone*committed, now
	}
	return n.asking && moving
}

func (n *throttleNeed) judge(now loadSample, gained bool) {
	n.asking, n.from = gained, now
	if gained {
		return
	}

	if now.at.Sub(n.notBefore) > maxThrottleBackoff {
		n.backoff = 0
	}
	n.backoff = min(max(2*n.backoff, minThrottleBackoff), maxThrottleBackoff)
	n.notBefore = now.at.Add(n.backoff)
}

// ownThrottled returns the partitions whose transactional producers this node wants throttled. A leader wants none: they wait for
// its broker anyway.
func (m *Monitor) ownThrottled(group uint32, leading bool, load *apply.TransactionLoad) partitionSet {
	now := time.Now()
	var late []fsm.TP
	var longest time.Duration
	for tp, oldest := range load.Oldest {
		lag := m.own.commitMarks[group].age(now, oldest-1)
		if lag >= fitness.Late && !leading {
			late, longest = append(late, tp), max(longest, lag)
		}
	}

	if !m.own.paces[group].throttle.note(loadSample{now, load.Committed, load.Written}, longest) {
		return nil
	}
	return newPartitionSet(late)
}

// Throttled returns a follower that wants the transactional producers of a partition throttled, 0 if none does. clock is about
// the same on all leaders, however their own clocks differ: it is that of the first node that they hear. Any goroutine.
func (m *Monitor) Throttled(group uint32, tp fsm.TP) (follower int32, clock time.Time) {
	var first *Announcement
	for id, a := range m.Announcements() {
		if id != m.cfg.Self && a.Groups[group].Throttled.has(tp) {
			follower = max(follower, id)
		}
		if a.Clock.WallMs > 0 && (first == nil || id < first.Node) {
			first = a
		}
	}

	if first == nil {
		return 0, time.Time{}
	}
	return follower, time.UnixMilli(first.Clock.WallMs).Add(time.Since(first.receivedAt))
}
