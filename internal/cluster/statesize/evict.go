package statesize

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
)

const (
	evictEvery    = 30 * time.Second
	submitTimeout = 5 * time.Second
)

// Evictor proposes fsm.EvictProducers.
type Evictor struct {
	Meter  *Meter
	Node   *raftnode.Node
	Away   func(*raftnode.Group) bool // the node does not host the group
	Logger hclog.Logger

	dayBegan     time.Time
	catalogIndex uint64 // at dayBegan
}

// Run works until ctx ends.
func (e *Evictor) Run(ctx context.Context) {
	var evicted time.Time
	unprotected := make(unprotectedProducers)
	for watch.Pause(ctx, time.Second) {
		if e.Node.FeatureLevel() < fsm.MinServingLevel {
			continue
		}

		e.submitAsLeader(ctx, fsm.EvictProducers{}, unprotected.exist)
		e.checkSequencesAgain(ctx, time.Now())
		if time.Since(evicted) >= evictEvery {
			evicted = time.Now()
			e.evict(ctx)
		}
	}
}

// checkSequencesAgain re-enables the check of a new producer's first sequence, a day or two after a topic was adopted or recreated.
// Until then any sequence is accepted, because producers of another cluster, with arbitrary ids, may continue to write.
func (e *Evictor) checkSequencesAgain(ctx context.Context, now time.Time) {
	if now.Sub(e.dayBegan) < fsm.ProducerExpiryMs*time.Millisecond {
		return
	}

	cmd := fsm.EvictProducers{CatalogIndex: e.catalogIndex}
	e.dayBegan = now
	e.Node.Catalog().Read(func(s *fsm.Group) {
		cmd.NextProducer = s.Catalog.NextProducer()
		e.catalogIndex = s.Index
	})
	if cmd.CatalogIndex > 0 {
		e.submitAsLeader(ctx, cmd, (*fsm.Group).AdmitsAnySequence)
	}
}

// evict evicts the longest idle producers of the hosted groups. Followers propose evictions too, because with placements a group's
// leader may have enough memory while a follower does not. A lagging node proposes an earlier cutoff time, so it evicts no producer
// too early.
func (e *Evictor) evict(ctx context.Context) {
	excess := e.Meter.excessProducers()
	if excess == 0 {
		return
	}

	var idle fsm.IdleProducers
	clocks := make(map[uint32]int64)
	for _, g := range e.Node.Groups() {
		if e.Away(g) {
			continue
		}
		g.Read(func(s *fsm.Group) {
			idle.Add(s)
			clocks[g.ID] = s.ClockMs
		})
	}

	cutoff := idle.Cutoff(excess)
	if cutoff == 0 {
		return
	}

	e.Logger.Info("evicting idle producers to free memory", "idle-for", time.Duration(cutoff)*time.Millisecond,
		"next", "to keep them for a day, raise limits.memory_budget on all nodes")
	for group, clock := range clocks {
		e.submit(ctx, group, fsm.EvictProducers{UsedBeforeMs: clock - cutoff})
	}
}

func (e *Evictor) submitAsLeader(ctx context.Context, cmd fsm.EvictProducers, needs func(*fsm.Group) bool) {
	for _, g := range e.Node.Groups() {
		due := false
		if g.Leading.Get() != nil {
			g.Read(func(s *fsm.Group) { due = needs(s) })
		}
		if due {
			e.submit(ctx, g.ID, cmd)
		}
	}
}

func (e *Evictor) submit(ctx context.Context, group uint32, cmd fsm.EvictProducers) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()

	if _, err := e.Node.Submit(ctx, group, fsm.Control(fsm.KindEvictProducers, cmd)); err != nil {
		e.Logger.Debug("cannot evict idle producers now", "group", group, "error", err)
	}
}

// unprotectedProducers has, for each Raft group, a cursor up to which the group is known to have no producer.
type unprotectedProducers map[uint32]changes.Cursor

// exist reports whether a group has producers, and does not protect them yet. A group may stay without producers for ever, so only its
// changed partitions are read.
func (u unprotectedProducers) exist(s *fsm.Group) bool {
	if s.ProtectsProducers {
		return false
	}
	seen := u[s.ID]
	partitions, complete := s.ChangedPartitions(&seen)
	found := slices.ContainsFunc(partitions, func(tp fsm.TP) bool {
		p := s.Partitions[tp]
		return p != nil && len(p.RememberedBatches()) > 0
	})
	if !complete {
		found = s.HasProducers()
	}
	if !found {
		u[s.ID] = seen
	}
	return found
}
