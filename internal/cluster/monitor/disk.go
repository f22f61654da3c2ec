package monitor

import "lockstep/internal/cluster/diskspace"

// disksFull reports whether at least half of a Raft group's running brokers are low on space; one of three does not block
// producers. A broker that reports no disk usage counts as having room. Learners are ignored.
func disksFull(group uint32, announced map[int32]*Announcement) bool {
	var leader GroupReport
	for _, a := range announced {
		if g := &a.Groups[group]; len(g.Servers) > 0 && g.Term >= leader.Term {
			leader = *g
		}
	}
	running, low := 0, 0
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
			if disksFull(g.Group, announced) {
				return true
			}
		}
	}
	return false
}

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
