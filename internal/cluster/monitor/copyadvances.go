package monitor

import (
	"time"

	"lockstep/fsm"
)

// CopyAdvances reports whether a node that may be copying a partition is making progress, either on that partition or on those that
// are queued before it. Any goroutine.
func (m *Monitor) CopyAdvances(tp fsm.TP) bool {
	g := m.GroupOf(tp.Topic, tp.Partition)
	for _, a := range m.Announcements() {
		if g != nil && a.Recovery.CopyAdvances() && a.Groups[g.ID].mayCopy(tp) {
			return true
		}
	}
	return false
}

// CopyAdvances reports whether the node has copied anything in the last seconds. r may be nil.
func (r *RecoveryReport) CopyAdvances() bool {
	return r != nil && r.Copy != nil && r.Copy.BytesPerSecond > 0
}

// DisksLast reports whether the disks of all running brokers are known to stay above their reserve for that long. Any goroutine.
func (m *Monitor) DisksLast(d time.Duration) bool {
	for _, a := range m.Announcements() {
		if HasBroker(a) && !a.diskLasts(d) {
			return false
		}
	}
	return true
}

func (a *Announcement) diskLasts(d time.Duration) bool {
	r := a.Disk
	if r == nil || r.BrokerUnknown || r.Low || r.CopiesWait {
		return false
	}
	return r.FullIn == 0 || r.FullIn > d.Seconds()
}
