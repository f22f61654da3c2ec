package monitor

import "lockstep/internal/cluster/announce"

// FloatingReports returns the reports of the other nodes that are known to be running. Any goroutine.
func (m *Monitor) FloatingReports() map[int32]*announce.FloatingReport {
	known := m.Known()
	reports := make(map[int32]*announce.FloatingReport)
	for id, a := range known {
		if id != m.cfg.Self && a.Floating != nil && !m.Gone(id) && !announce.Replaced(a, known) {
			reports[id] = a.Floating
		}
	}
	return reports
}
