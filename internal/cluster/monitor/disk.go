package monitor

import (
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/diskspace"
)

// Disks returns the reports of the nodes that know their free space. Any goroutine.
func (m *Monitor) Disks() map[int32]*diskspace.Report {
	all := make(map[int32]*diskspace.Report)
	for id, a := range m.Announcements() {
		if a.Disk != nil {
			all[id] = a.Disk
		}
	}
	return all
}

// PendingBytes returns the size of the committed entries that the local broker does not have yet. Any goroutine.
func (m *Monitor) PendingBytes() (n int64) {
	if a := m.Announcements()[m.cfg.Self]; a != nil {
		for i := range a.Groups {
			n += a.Groups[i].LagBytes
		}
	}
	return n
}

// DisksLast reports whether the disks of all running brokers are known to stay above their reserve for that long. Any goroutine.
func (m *Monitor) DisksLast(d time.Duration) bool {
	for _, a := range m.Announcements() {
		if announce.HasBroker(a) && !a.DiskLasts(d) {
			return false
		}
	}
	return true
}
