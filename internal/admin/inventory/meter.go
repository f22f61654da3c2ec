package inventory

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
)

// A rate is the mean between the oldest and the newest sample.
const (
	sampleEvery = 5 * time.Second
	keptSamples = 4
)

// meter derives rates from samples of the log ends, so that Produce counts nothing. Only a leader measures: the log of a
// follower that catches up grows faster than producers write.
type meter struct {
	mu     sync.Mutex
	groups map[uint32]*groupSamples // of the Raft groups that this node leads
}

// groupSamples has the newest sample of a Raft group in full, and of the older ones only what differs. An idle partition thus costs
// nothing.
type groupSamples struct {
	term     uint64
	seen     changes.Cursor
	produced map[fsm.TP]int64 // the log end, less what was adopted or restored
	samples  []sample         // oldest first
}

type sample struct {
	at time.Time
	// before has what the previous sample found in the partitions that have changed since.
	before map[fsm.TP]int64
}

// rates are records per second, by topic id and partition.
type rates map[uint64]map[int32]float64

func (m *meter) run(ctx context.Context, node *raftnode.Node) {
	for watch.Pause(ctx, sampleEvery) {
		for _, g := range node.Groups() {
			if leading := g.Leading.Get(); leading != nil {
				m.takeSample(g.ID, leading.Term, g.Read)
			} else {
				m.forget(g.ID)
			}
		}
	}
}

func (m *meter) forget(group uint32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.groups, group)
}

// takeSample takes the meter's lock before the Raft group's, so that a reader of the rates cannot delay the state machine.
func (m *meter) takeSample(group uint32, term uint64, read func(func(*fsm.Group))) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.groups == nil {
		m.groups = make(map[uint32]*groupSamples)
	}
	g := m.groups[group]
	if g == nil || g.term != term {
		g = &groupSamples{term: term, produced: make(map[fsm.TP]int64)}
		m.groups[group] = g
	}

	read(func(state *fsm.Group) { g.samples = append(g.samples, sample{time.Now(), g.update(state)}) })
	if len(g.samples) > keptSamples {
		g.samples = slices.Delete(g.samples, 0, 1)
	}
}

// update returns the earlier values of the partitions that have changed.
func (g *groupSamples) update(state *fsm.Group) map[fsm.TP]int64 {
	partitions, complete := state.ChangedPartitions(&g.seen)
	if !complete {
		maps.DeleteFunc(g.produced, func(tp fsm.TP, _ int64) bool { return state.Partitions[tp] == nil })
		partitions = slices.Collect(maps.Keys(state.Partitions))
	}

	before := make(map[fsm.TP]int64)
	for _, tp := range partitions {
		p := state.Partitions[tp]
		topic := state.Topics[tp.Topic]
		if p == nil || topic == nil {
			delete(g.produced, tp)
			continue
		}
		before[tp] = g.produced[tp]
		// Neither an adopted log nor a gap is traffic.
		g.produced[tp] = p.FirstNewOffset() - max(topic.AdoptedEnd(tp.Partition), p.ReservedEnd)
	}
	return before
}

// oldest returns what the oldest sample found in a partition.
func (g *groupSamples) oldest(tp fsm.TP) int64 {
	for _, s := range g.samples[1:] {
		if produced, changed := s.before[tp]; changed {
			return produced
		}
	}
	return g.produced[tp]
}

// rates leaves out the partitions that are not measured yet, and those that were truncated.
func (m *meter) rates() rates {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := make(rates)
	for _, g := range m.groups {
		if len(g.samples) < 2 {
			continue
		}

		seconds := g.samples[len(g.samples)-1].at.Sub(g.samples[0].at).Seconds()
		for tp, produced := range g.produced {
			grown := produced - g.oldest(tp)
			if grown < 0 {
				continue
			}

			if all[tp.Topic] == nil {
				all[tp.Topic] = make(map[int32]float64)
			}
			all[tp.Topic][tp.Partition] = rounded(float64(grown) / seconds)
		}
	}
	return all
}

func rounded(rate float64) float64 { return math.Round(rate*1000) / 1000 }
