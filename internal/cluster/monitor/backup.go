package monitor

import "lockstep/internal/cluster/announce"

// BackupReports returns the backup reports of the nodes whose broker is up. Any goroutine.
func (m *Monitor) BackupReports() map[int32]announce.BackupReport {
	reports := make(map[int32]announce.BackupReport)
	for id, a := range m.Announcements() {
		if a.Backup != nil && announce.HasBroker(a) {
			reports[id] = *a.Backup
		}
	}
	return reports
}
