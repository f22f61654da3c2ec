package transport

import (
	"sync"
	"time"
)

// hashicorp/raft 1.8.0 doubles its backoff after every failed request, up to 10 s, so a follower that returns after half a minute
// would get no entries for that long. To keep the backoff short, a request to an absent (undialable) node blocks before it fails:
// until a heartbeat reaches the node again, or for absentWait.
const (
	absentAfter = 8 // dials in a row that failed
	absentWait  = 2 * raftTimeout
)

// absences are the nodes that a group cannot dial. Any goroutine may use it.
type absences struct {
	mu    sync.Mutex
	nodes map[int32]*absence
}

type absence struct {
	dials int
	over  chan struct{}
}

// noteDial notes the outcome of a dial.
func (as *absences) noteDial(node int32, err error) {
	as.mu.Lock()
	defer as.mu.Unlock()
	a := as.nodes[node]
	switch {
	case err == nil && a != nil:
		close(a.over)
		delete(as.nodes, node)
	case err != nil && a != nil:
		a.dials++
	case err != nil:
		if as.nodes == nil {
			as.nodes = make(map[int32]*absence)
		}
		as.nodes[node] = &absence{dials: 1, over: make(chan struct{})}
	}
}

// of returns a node's absence, nil unless it is absent.
func (as *absences) of(node int32) *absence {
	as.mu.Lock()
	defer as.mu.Unlock()
	if a := as.nodes[node]; a != nil && a.dials >= absentAfter {
		return a
	}
	return nil
}

// Absent reports whether requests to a node block before they fail. Do not transfer leadership to such a node: the leader would
// reject all new entries until the request ends.
func (g *GroupTransport) Absent(node int32) bool { return g.absences.of(node) != nil }

// awaitReturn waits if the node is absent.
func (as *absences) awaitReturn(node int32, closed <-chan struct{}) {
	a := as.of(node)
	if a == nil {
		return
	}
	limit := time.NewTimer(absentWait)
	defer limit.Stop()
	select {
	case <-a.over:
	case <-limit.C:
	case <-closed:
	}
}
