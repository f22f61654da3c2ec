package monitor

import (
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode/diskguard"
)

const (
	// A write stalls if it takes stallAfter, and stallFactor times as long as usual.
	stallAfter  = time.Second
	stallFactor = 4
	// stallShownFor is how long a stall is reported. It is longer than the pauses between repeated stalls, and than a scrape
	// interval.
	stallShownFor = time.Minute
	// idleDiskFor is how long an idle disk keeps its last write time, so that a slow disk does not look fast when nobody produces.
	idleDiskFor = 5 * time.Minute
	// roundTripsFor is the window for round trips. It is long, so that the shortest round trip is the network latency without
	// queueing. Queueing that a leader's own load causes would follow the leadership to any node.
	roundTripsFor = 10 * time.Minute
	// longestWrite caps a peer's reported write time, and thus how much that peer can extend a deadline.
	longestWrite = 10 * time.Second
)

// SyncReport says how long the disk of a node's data_dir takes to write and sync.
type SyncReport struct {
	// UsualSeconds is the median time of recent writes, including their fsync.
	UsualSeconds float64 `json:"usual_seconds"`
	LeastSeconds float64 `json:"least_seconds"` // the lowest usual_seconds within the last 3 s
	// MostSeconds is the highest usual_seconds or the longest stall within the last 10 s.
	MostSeconds  float64 `json:"most_seconds"`
	StallSeconds float64 `json:"stall_seconds"` // the longest stall within the last minute
	// Slow is true if writes have taken 100 ms or more, and still take at least 75 ms.
	Slow bool `json:"slow,omitempty"`
}

// Usual returns UsualSeconds for a message.
func (r *SyncReport) Usual() time.Duration { return seconds(r.UsualSeconds).Round(time.Millisecond) }

// Stall returns StallSeconds for a message.
func (r *SyncReport) Stall() time.Duration { return seconds(r.StallSeconds).Round(time.Second / 10) }

// JustStalled reports whether a recent stall may explain the node's current lag.
func (r *SyncReport) JustStalled() bool {
	return r.StallSeconds > 0 && r.MostSeconds >= stallAfter.Seconds()
}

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
func (d *diskPace) note(now time.Time, p diskguard.Pace, applied uint64) *SyncReport {
	if p.Usual > 0 || applied != d.applied || now.Sub(d.usualAt) > idleDiskFor {
		d.usual, d.usualAt, d.applied = p.Usual, now, applied
	}
	d.usuals.note(now, d.usual, recentFor)

	if now.Sub(d.sampled) > stallAfter {
		d.awakeSince = now // the process was suspended, so the wait is not a stall of the disk
	}
	d.sampled = now
	waiting := min(p.Waiting, now.Sub(d.awakeSince))
	if d.stalled = waiting >= max(stallAfter, stallFactor*d.usual); d.stalled {
		d.stalls.note(now, waiting, stallShownFor)
	}

	least, _ := d.usuals.within(now, SlowAfter)
	if !d.usuals.covers(now, SlowAfter) {
		least = 0
	}
	d.slow = least >= fitness.SlowCommit || d.slow && d.usual >= fitness.QuickCommit

	_, most := d.usuals.within(now, recentFor)
	_, recentStall := d.stalls.within(now, recentFor)
	_, stall := d.stalls.within(now, stallShownFor)
	if stall < stallFactor*d.usual {
		stall = 0 // those were the first writes of a disk that has become slow
	}
	return &SyncReport{UsualSeconds: d.usual.Seconds(), LeastSeconds: least.Seconds(), MostSeconds: max(most, recentStall).Seconds(),
		StallSeconds: stall.Seconds(), Slow: d.slow}
}

// addCommitPace adds the disk's pace and the round trips to this node's announcement.
func (m *Monitor) addCommitPace(a *Announcement) {
	var applied uint64
	for i := range a.Groups {
		applied += a.Groups[i].AppliedIndex
	}

	now, d := time.Now(), &m.own.disk
	wasSlow, wasStalled := d.slow, d.stalled
	a.Sync, a.RoundTrips = d.note(now, m.cfg.DiskPace(), applied), m.own.roundTrips.shortest(now)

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

	maps.DeleteFunc(r.byPeer, func(_ int32, h history) bool { return now.Sub(h.last) > SlowAfter })
	out := make(map[int32]float64)
	for peer, h := range r.byPeer {
		if h.covers(now, SlowAfter) {
			least, _ := h.within(now, roundTripsFor)
			out[peer] = least.Seconds()
		}
	}
	return out
}

// Paces returns the paces of a Raft group's voters.
func Paces(voters []int32, announced map[int32]*Announcement) fitness.Paces {
	paces := make(fitness.Paces, len(voters))
	for _, id := range voters {
		paces[id] = announced[id].commitPace()
	}
	return paces
}

func (a *Announcement) commitPace() *fitness.Pace {
	if a == nil || a.Sync == nil {
		return nil
	}

	bounded := func(s float64) time.Duration { return min(max(seconds(s), 0), time.Hour) } // sums must not overflow
	p := &fitness.Pace{LeastSync: bounded(a.Sync.LeastSeconds), MostSync: bounded(a.Sync.MostSeconds), RoundTrips: make(map[int32]time.Duration)}
	for peer, s := range a.RoundTrips {
		p.RoundTrips[peer] = bounded(s)
	}
	return p
}

// usualWrites returns the usual write times of the nodes' disks, the shortest first. It is never empty.
func usualWrites(announced map[int32]*Announcement) (all []time.Duration) {
	for _, a := range announced {
		if a != nil && a.Sync != nil {
			all = append(all, min(max(a.Sync.Usual(), 0), longestWrite))
		}
	}
	if all == nil {
		return []time.Duration{0}
	}
	slices.Sort(all)
	return all
}

// writesPerStep is the number of consecutive disk writes that a deadline allows for. A leader change needs the most.
const writesPerStep = 8

// DiskAllowance is what to add to a deadline that was chosen for fast disks.
func DiskAllowance(announced map[int32]*Announcement) time.Duration {
	return writesPerStep * slices.Max(usualWrites(announced))
}

// raftLagAllowed extends fitness.MaxRaftLag by two disk writes. A follower learns of a commit only after its current write, and
// applies the entry after the next write. The median disk is used, so a single node with a slow disk still counts as lagging.
func raftLagAllowed(announced map[int32]*Announcement) time.Duration {
	all := usualWrites(announced)
	return fitness.MaxRaftLag + 2*all[len(all)/2]
}
