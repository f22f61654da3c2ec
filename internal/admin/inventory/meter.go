package inventory

import (
	"context"
	"math"
	"time"

	"lockstep/fsm"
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
	samples watch.Value[map[uint32][]sample] // by Raft group, oldest first; replaced, never modified
}

type sample struct {
	at       time.Time
	term     uint64
	produced map[fsm.TP]int64 // the log end, less what was adopted or restored
}

// rates are records per second, by topic id and partition.
type rates map[uint64]map[int32]float64

func (m *meter) run(ctx context.Context, node *raftnode.Node) {
	for watch.Pause(ctx, sampleEvery) {
		before := m.samples.Get()
		next := make(map[uint32][]sample)
		for _, g := range node.Groups() {
			if leading := g.Leading.Get(); leading != nil {
				next[g.ID] = withSample(before[g.ID], takeSample(g, leading.Term))
			}
		}
		m.samples.Set(next)
	}
}

func takeSample(g *raftnode.Group, term uint64) sample {
	s := sample{term: term}
	g.Read(func(state *fsm.Group) {
		s.at = time.Now()
		s.produced = make(map[fsm.TP]int64, len(state.Partitions))
		for tp, p := range state.Partitions {
			if topic := state.Topics[tp.Topic]; topic != nil {
				// Neither an adopted log nor a gap is traffic.
				s.produced[tp] = p.FirstNewOffset() - max(topic.AdoptedEnd(tp.Partition), p.ReservedEnd)
			}
		}
	})
	return s
}

func withSample(before []sample, s sample) (kept []sample) {
	for _, old := range before[max(0, len(before)+1-keptSamples):] {
		if old.term == s.term {
			kept = append(kept, old)
		}
	}
	return append(kept, s)
}

// rates leaves out the partitions that are not measured yet, and those that were truncated.
func (m *meter) rates() rates {
	all := make(rates)
	for _, samples := range m.samples.Get() {
		if len(samples) < 2 {
			continue
		}

		first := samples[0]
		last := samples[len(samples)-1]
		seconds := last.at.Sub(first.at).Seconds()
		for tp, produced := range last.produced {
			grown := produced - first.produced[tp]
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
