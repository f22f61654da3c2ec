package monitor

import (
	"maps"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/replicastate"
)

// readiness remembers which partitions a leader cannot serve, so that it asks the applier only about those that may have changed.
type readiness struct {
	mu    sync.Mutex
	known map[uint32]*groupReadiness // by group
}

// groupReadiness lasts for one leadership.
type groupReadiness struct {
	leadership    *raftnode.Leadership
	unserved      []fsm.TP
	truncatedEnds map[fsm.TP]int64 // overrides leadership.Required after a truncation

	// What the last call has seen of the Raft group's partitions, and of the applier.
	partitionsVersion, applierChanges, laneGeneration uint64
	seen                                              changes.Cursor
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

// Unserved returns replicastate.Table.Unserved and Creating as they are now, for a group that this node leads. table is this node's
// latest. Any goroutine.
func (m *Monitor) Unserved(g *raftnode.Group, l *raftnode.Leadership, table *replicastate.Table) (unserved, creating replicastate.Set) {
	if m.ownBroker().MissingAuthorizer {
		return replicastate.SetOf(allPartitions(g)...), nil
	}

	m.readiness.mu.Lock()
	defer m.readiness.mu.Unlock()
	r := m.readiness.known[g.ID]
	if r == nil || r.leadership != l {
		r = &groupReadiness{leadership: l, truncatedEnds: make(map[fsm.TP]int64)}
		m.readiness.known[g.ID] = r
	}

	r.noteTruncations(g, r.unserved)
	r.unserved = slices.DeleteFunc(r.candidates(g, m.applier), func(tp fsm.TP) bool { return m.applier.Ready(tp, r.required(tp)) })
	return replicastate.SetOf(r.unserved...), m.creatingAmong(g, r.unserved, table)
}

// candidates returns the partitions that were unserved at the last call, are new, or have a lane that is not settled. It reads the
// counters before what they count, so that the next call finds any later change.
func (r *groupReadiness) candidates(g *raftnode.Group, applier Applier) []fsm.TP {
	candidates := r.unserved
	knowsAll := r.seen != changes.Cursor{}

	if count := applier.Changes().Get(); count != r.applierChanges || !knowsAll {
		unsettled, generation := applier.Unsettled(g.ID)
		candidates = append(candidates, unsettled...)
		knowsAll = knowsAll && generation == r.laneGeneration
		r.applierChanges = count
		r.laneGeneration = generation
	}

	version := g.PartitionsChanged().Get()
	g.Read(func(s *fsm.Group) {
		if version != r.partitionsVersion || !knowsAll {
			changed, complete := s.ChangedPartitions(&r.seen)
			candidates = append(candidates, changed...)
			knowsAll = knowsAll && complete
		}
		if !knowsAll {
			candidates = slices.Collect(maps.Keys(s.Partitions))
		}
		candidates = slices.DeleteFunc(candidates, func(tp fsm.TP) bool { return s.Partitions[tp] == nil })
	})
	r.partitionsVersion = version

	slices.SortFunc(candidates, fsm.TP.Compare)
	return slices.Compact(candidates)
}

func allPartitions(g *raftnode.Group) (all []fsm.TP) {
	g.Read(func(s *fsm.Group) { all = slices.Collect(maps.Keys(s.Partitions)) })
	return all
}

// creatingAmong returns the unserved partitions that only wait for the local broker to create them, and have never had a record.
func (m *Monitor) creatingAmong(g *raftnode.Group, unserved []fsm.TP, table *replicastate.Table) replicastate.Set {
	if len(unserved) == 0 || !m.BrokerServes() {
		return nil
	}

	var creating []fsm.TP
	g.Read(func(s *fsm.Group) {
		for _, tp := range unserved {
			if p := s.Partitions[tp]; p != nil && p.NextOffset == 0 && !table.State(tp).IsFaulty() {
				creating = append(creating, tp)
			}
		}
	})
	return replicastate.SetOf(creating...)
}

// Creates reports whether a partition that this node does not serve only waits for the local broker to create it. Any goroutine.
func (m *Monitor) Creates(g *raftnode.Group, tp fsm.TP) bool {
	own := m.LastKnown(m.cfg.Self)
	return own != nil && m.creatingAmong(g, []fsm.TP{tp}, &own.Groups[g.ID].Table).Has(tp)
}
