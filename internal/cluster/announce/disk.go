package announce

import (
	"slices"
	"time"

	"lockstep/internal/cluster/fitness"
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
	return r.StallSeconds > 0 && r.MostSeconds >= StallAfter.Seconds()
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

const (
	// StallAfter is the least time of a write that counts as a stall.
	StallAfter = time.Second
	// longestWrite caps a peer's reported write time, and thus how much that peer can extend a deadline.
	longestWrite = 10 * time.Second
)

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

// RaftLagAllowed extends fitness.MaxRaftLag by two disk writes. A follower learns of a commit only after its current write, and
// applies the entry after the next write. The median disk is used, so a single node with a slow disk still counts as lagging.
func RaftLagAllowed(announced map[int32]*Announcement) time.Duration {
	all := usualWrites(announced)
	return fitness.MaxRaftLag + 2*all[len(all)/2]
}

// RefusesRecords reports whether at least half of a Raft group's running brokers are low on space; one of three does not block
// producers. A broker that reports no disk usage counts as having room. Learners are ignored.
func RefusesRecords(group uint32, announced map[int32]*Announcement) bool {
	var leader GroupReport
	for _, a := range announced {
		if g := &a.Groups[group]; len(g.Servers) > 0 && g.Term >= leader.Term {
			leader = *g
		}
	}
	running := 0
	low := 0
	for id, a := range announced {
		if !a.Broker.Up || a.Groups[group].Role == RoleAway || leader.Servers != nil && !leader.Servers[id] {
			continue
		}
		running++
		if a.Disk != nil && a.Disk.Low {
			low++
		}
	}
	return low > 0 && 2*low >= running
}

// DisksFull reports whether any Raft group refuses records because its disks are full.
func DisksFull(announced map[int32]*Announcement) bool {
	for _, a := range announced {
		for _, g := range a.Groups {
			if RefusesRecords(g.Group, announced) {
				return true
			}
		}
	}
	return false
}

// DiskLasts reports whether the disk of the node's broker is known to stay above its reserve for that long.
func (a *Announcement) DiskLasts(d time.Duration) bool {
	r := a.Disk
	if r == nil || r.BrokerUnknown || r.Low || r.CopiesWait {
		return false
	}
	return r.FullIn == 0 || r.FullIn > d.Seconds()
}
