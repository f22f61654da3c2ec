package monitor

import (
	"maps"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// readiness caches which partitions a leader cannot serve yet. A ready partition stays ready until the applier reports a
// change, so ten thousand partitions need not be checked every time.
type readiness struct {
	mu    sync.Mutex
	known map[uint32]*groupReadiness // by group
}

// groupReadiness is a cached result, keyed by the leadership and the change counters of the partition set and the applier.
type groupReadiness struct {
	leadership     *raftnode.Leadership
	shape, changes uint64
	notReady       []fsm.TP
	truncatedEnds  map[fsm.TP]int64 // overrides leadership.Required after a truncation
}

// required is the offset up to which the broker must have a partition. A truncation lowers it
// below the log end at which leadership began.
func (r *groupReadiness) required(tp fsm.TP) int64 {
	if end, ok := r.truncatedEnds[tp]; ok {
		return end
	}
	return r.leadership.Required[tp]
}

// noteTruncations stores the log end offsets that are now below the required ones.
func (r *groupReadiness) noteTruncations(g *raftnode.Group, tps []fsm.TP) {
	g.Read(func(s *fsm.Group) {
		for _, tp := range tps {
			if p := s.Partitions[tp]; p != nil && p.NextOffset < r.required(tp) {
				r.truncatedEnds[tp] = p.NextOffset
			}
		}
	})
}

// ownNotReady lists the partitions of a group that this node leads and cannot serve yet. The
// caller must not change the list. Any goroutine.
func (m *Monitor) ownNotReady(g *raftnode.Group, l *raftnode.Leadership) []fsm.TP {
	if m.ownBroker().MissingAuthorizer {
		var all []fsm.TP
		g.Read(func(s *fsm.Group) { all = slices.SortedFunc(maps.Keys(s.Partitions), fsm.TP.Compare) })
		return all
	}

	now := &groupReadiness{leadership: l, shape: g.PartitionsChanged().Get(), changes: m.applier.Changes().Get()} // read before the partitions: a later change is then found by the next call
	r := &m.readiness
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.known[g.ID]
	if old != nil && old.leadership == l {
		now.truncatedEnds = old.truncatedEnds
		now.noteTruncations(g, old.notReady)
	} else {
		now.truncatedEnds = make(map[fsm.TP]int64)
	}
	var ask []fsm.TP
	if old != nil && old.leadership == l && old.shape == now.shape && old.changes == now.changes {
		ask = old.notReady
	} else {
		g.Read(func(s *fsm.Group) { ask = slices.Collect(maps.Keys(s.Partitions)) })
	}
	for _, tp := range ask {
		if !m.applier.Ready(tp, now.required(tp)) {
			now.notReady = append(now.notReady, tp)
		}
	}
	slices.SortFunc(now.notReady, fsm.TP.Compare)
	r.known[g.ID] = now
	return now.notReady
}
