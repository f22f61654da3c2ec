package monitor

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/internal/apply/topics"
)

// Two mistakes are found here. Either two machines run as the same node, from copies of one
// data_dir, or two nodes use the same broker.

const (
	// duplicateAnnouncements is how many announcements a process must send after another one
	// has replaced it before both count as running. A single one may have been delayed.
	duplicateAnnouncements = 3
	// duplicateWindow is how long a process counts as running after its last announcement.
	duplicateWindow = 10 * time.Second
)

// nodeProcesses distinguishes a restarted node from one that runs twice.
type nodeProcesses struct {
	newest      string // the process that appeared last
	seen        map[string]lastSeen
	interleaved int // announcements of other processes since then
}

type lastSeen struct {
	number uint64 // of its last announcement
	host   string
	at     time.Time
}

// noteProcess stores which process sent an announcement. The caller holds r.mu.
func (r *store) noteProcess(a *Announcement) {
	n := r.processes[a.Node]
	if n == nil {
		n = &nodeProcesses{seen: make(map[string]lastSeen)}
		r.processes[a.Node] = n
	}
	last, known := n.seen[a.Process]
	switch {
	case known && a.Number <= last.number:
		return
	case !known, a.Process != n.newest && time.Since(n.seen[n.newest].at) > duplicateWindow:
		n.newest, n.interleaved = a.Process, 0
	case a.Process != n.newest:
		n.interleaved++
	}
	n.seen[a.Process] = lastSeen{a.Number, a.Host, time.Now()}
	maps.DeleteFunc(n.seen, func(_ string, w lastSeen) bool { return time.Since(w.at) > duplicateWindow })
}

// duplicate describes a node that runs twice, empty if it does not.
func (r *store) duplicate(id int32) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.processes[id]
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
	return fmt.Sprintf("two processes run as node %[1]d, on hosts %[2]v, from copies of one data_dir, and neither votes: stop both, empty the data_dir of the one that is not meant to be node %[1]d, and start the other", id, hosts)
}

// sharedBrokers describes nodes that use the same broker. Two brokers never give the same id to
// a topic; names and cluster ids may be copied.
func sharedBrokers(announced map[int32]*Announcement) (problems []string) {
	ids := slices.Sorted(maps.Keys(announced))
	for i, a := range ids {
		for _, b := range ids[i+1:] {
			if t := commonTopic(announced[a].Broker.Topics, announced[b].Broker.Topics); t != "" {
				problems = append(problems, fmt.Sprintf("nodes %d and %d have the same broker (topic %s has one id in both), so there is one replica fewer than it seems: give each node a broker of its own (broker.bootstrap_server); if they are two that were copied from one disk, create any topic to show it", a, b, t))
			}
		}
	}
	return problems
}

// commonTopic names a topic with the same id on both sides, unless another has different ones:
// brokers that were copied from one disk share the ids of their older topics.
func commonTopic(a, b []topics.Bound) (name string) {
	for _, t := range a {
		switch i := slices.IndexFunc(b, func(o topics.Bound) bool { return o.ID == t.ID }); {
		case i < 0:
		case b[i] != t:
			return ""
		default:
			name = t.Name
		}
	}
	return name
}
