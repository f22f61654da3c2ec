package monitor

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/advice"
)

// Two machines may run as the same node by mistake, from copies of one data_dir.

const (
	// duplicateAnnouncements is how many announcements must arrive from an older process, after a newer one appeared, before
	// both count as running. A single announcement may just have been delayed.
	duplicateAnnouncements = 3
	// duplicateWindow is how long a process counts as running after its last announcement.
	duplicateWindow = 10 * time.Second
)

// nodeProcesses distinguishes a restarted node from one that runs twice.
type nodeProcesses struct {
	newest      string // the process that appeared last
	seen        map[string]lastSeen
	interleaved int // announcements from other processes since newest appeared
}

type lastSeen struct {
	number uint64 // of its last announcement
	host   string
	at     time.Time
}

// noteProcess stores which process sent an announcement. The caller holds s.mu.
func (s *store) noteProcess(a *announce.Announcement) {
	n := s.processes[a.Node]
	if n == nil {
		n = &nodeProcesses{seen: make(map[string]lastSeen)}
		s.processes[a.Node] = n
	}
	last, known := n.seen[a.Process]
	switch {
	case known && a.Number <= last.number:
		return
	case !known, a.Process != n.newest && time.Since(n.seen[n.newest].at) > duplicateWindow:
		n.newest = a.Process
		n.interleaved = 0
	case a.Process != n.newest:
		n.interleaved++
	}
	n.seen[a.Process] = lastSeen{a.Number, a.Host, time.Now()}
	maps.DeleteFunc(n.seen, func(_ string, w lastSeen) bool { return time.Since(w.at) > duplicateWindow })
}

// duplicate describes a node that runs twice, empty if it does not.
func (s *store) duplicate(id int32) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.processes[id]
	if n == nil || n.interleaved < duplicateAnnouncements {
		return ""
	}
	var hosts []string
	for _, w := range n.seen {
		if time.Since(w.at) < duplicateWindow {
			hosts = append(hosts, w.host)
		}
	}
	if len(hosts) < 2 {
		return ""
	}
	slices.Sort(hosts)
	return fmt.Sprintf("two processes run as node %[1]d, on hosts %[2]v, from copies of one data_dir, and neither votes"+advice.Next+
		"stop both, move aside the data_dir of the one that is not meant to be node %[1]d, and start the other", id, hosts)
}
