package monitor

import (
	"maps"
	"sync"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode/diskguard"
)

const (
	// A write stalls if it takes StallAfter, and stallFactor times as long as usual.
	stallFactor = 4
	// stallShownFor is how long a stall is reported. It is longer than the pauses between repeated stalls, and than a scrape
	// interval.
	stallShownFor = time.Minute
	// idleDiskFor is how long an idle disk keeps its last write time, so that a slow disk does not look fast when nobody produces.
	idleDiskFor = 5 * time.Minute
	// roundTripsFor is the window for round trips. It is long, so that the shortest round trip is the network latency without
	// queueing. Queueing that a leader's own load causes would follow the leadership to any node.
	roundTripsFor = 10 * time.Minute
)

// diskPace tracks the write latency of the local disk. announceLoop owns it.
type diskPace struct {
	usuals, stalls history
	usual          time.Duration
	usualAt        time.Time
	applied        uint64 // the sum over all groups
	slow, stalled  bool

	sampled, awakeSince time.Time
}

// note takes a sample. applied grows with the Raft logs.
func (d *diskPace) note(now time.Time, p diskguard.Pace, applied uint64) *announce.SyncReport {
	if p.Usual > 0 || applied != d.applied || now.Sub(d.usualAt) > idleDiskFor {
		d.usual = p.Usual
		d.usualAt = now
		d.applied = applied
	}
	d.usuals.note(now, d.usual, recentFor)

	if now.Sub(d.sampled) > announce.StallAfter {
		d.awakeSince = now // the process was suspended, so the wait is not a stall of the disk
	}
	d.sampled = now
	waiting := min(p.Waiting, now.Sub(d.awakeSince))
	d.stalled = waiting >= max(announce.StallAfter, stallFactor*d.usual)
	if d.stalled {
		d.stalls.note(now, waiting, stallShownFor)
	}

	least, _ := d.usuals.within(now, announce.SlowAfter)
	if !d.usuals.covers(now, announce.SlowAfter) {
		least = 0
	}
	d.slow = least >= fitness.SlowCommit || d.slow && d.usual >= fitness.QuickCommit

	_, most := d.usuals.within(now, recentFor)
	_, recentStall := d.stalls.within(now, recentFor)
	_, stall := d.stalls.within(now, stallShownFor)
	if stall < stallFactor*d.usual {
		stall = 0 // those were the first writes of a disk that has become slow
	}
	return &announce.SyncReport{UsualSeconds: d.usual.Seconds(), LeastSeconds: least.Seconds(), MostSeconds: max(most, recentStall).Seconds(),
		StallSeconds: stall.Seconds(), Slow: d.slow}
}

// addCommitPace adds the disk's pace and the round trips to this node's announcement.
func (m *Monitor) addCommitPace(a *announce.Announcement) {
	var applied uint64
	for i := range a.Groups {
		applied += a.Groups[i].AppliedIndex
	}

	now := time.Now()
	d := &m.own.disk
	wasSlow := d.slow
	wasStalled := d.stalled
	a.Sync = d.note(now, m.cfg.DiskPace(), applied)
	a.RoundTrips = m.own.roundTrips.shortest(now)

	const next = "check that disk, and what else uses it"
	switch {
	case d.slow && !wasSlow:
		m.log.Warn("the disk of data_dir is slow", "write", a.Sync.Usual().String(), "next", next)
	case wasSlow && !d.slow:
		m.log.Info("the disk of data_dir is no longer slow", "write", a.Sync.Usual().String())
	}
	switch {
	case d.stalled && !wasStalled:
		m.log.Warn("the disk of data_dir stalls", "next", next)
	case wasStalled && !d.stalled:
		m.log.Info("the disk of data_dir writes again", "longest_stall", a.Sync.Stall().String())
	}
}

// roundTrips has the times of the calls that delivered announcements. Any goroutine.
type roundTrips struct {
	mu     sync.Mutex
	byPeer map[int32]history
}

func (r *roundTrips) note(peer int32, now time.Time, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.byPeer == nil {
		r.byPeer = make(map[int32]history)
	}
	h := r.byPeer[peer]
	h.note(now, took, roundTripsFor)
	r.byPeer[peer] = h
}

// shortest returns the shortest round trip to each responding peer, in seconds. It omits a peer until the samples span SlowAfter,
// because the first calls include the handshake.
func (r *roundTrips) shortest(now time.Time) map[int32]float64 {
	r.mu.Lock()
	defer r.mu.Unlock()

	maps.DeleteFunc(r.byPeer, func(_ int32, h history) bool { return now.Sub(h.last) > announce.SlowAfter })
	out := make(map[int32]float64)
	for peer, h := range r.byPeer {
		if h.covers(now, announce.SlowAfter) {
			least, _ := h.within(now, roundTripsFor)
			out[peer] = least.Seconds()
		}
	}
	return out
}
