package apply

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
)

// Replicas gives the components that copy, verify and rebuild replicas access to the lanes. Any goroutine may call its methods
// after Open.
type Replicas struct{ a *Applier }

// Replicas returns that part of the applier.
func (a *Applier) Replicas() Replicas { return Replicas{a} }

// Find returns nil if this node does not hold the partition.
func (r Replicas) Find(tp fsm.TP) repair.Replica {
	if l := r.a.lane(tp); l != nil {
		return repairLane{l}
	}
	return nil
}

// Source is Find for a copy to another node.
func (r Replicas) Source(tp fsm.TP) repair.KeySource { return r.Find(tp) }

// OfTopic returns the replicas of a topic, ordered by partition.
func (r Replicas) OfTopic(topic uint64) (out []repair.Replica) {
	for _, l := range r.a.lanesOf(topic) {
		out = append(out, repairLane{l})
	}
	return out
}

// Partitions returns all replicas.
func (r Replicas) Partitions() []repair.ScrubTarget {
	var out []repair.ScrubTarget
	for _, l := range r.a.allLanes() {
		out = append(out, repairLane{l})
	}
	return out
}

// lanesOf returns the lanes of a topic, ordered by partition.
func (a *Applier) lanesOf(topic uint64) []*lane {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return slices.SortedFunc(maps.Values(a.lanes[topic]), func(a, b *lane) int { return a.tp.Compare(b.tp) })
}

// Idle reports whether a topic's replicas are served, and no batch is on its way to them.
func (r Replicas) Idle(topic uint64) bool {
	return !slices.ContainsFunc(r.a.lanesOf(topic), func(l *lane) bool { return !l.view().idle() })
}

func (s *laneState) idle() bool { return s.serves() && s.queue.Load.Batches == 0 }

// Transactions reports whether a partition's log has had transactions, and where the flat part of the local broker's copy ends.
func (r Replicas) Transactions(tp fsm.TP) (had bool, flatEnd int64) {
	replica := r.Find(tp)
	if replica == nil {
		return false, 0
	}
	return replica.HadTransactions(), replica.FlatEnd()
}

// Conflicts returns the key conflicts of the partitions that this node hosts. It may be called before Open.
func (r Replicas) Conflicts() (all []repair.KeyConflict) {
	if r.a.notes.Conflicts == nil {
		return nil
	}

	for _, c := range r.a.notes.Conflicts.All() {
		all = append(all, c.KeyConflict)
	}
	return slices.DeleteFunc(all, func(c repair.KeyConflict) bool { return r.a.lane(c.TP()) == nil || r.a.cfg.Away(c.TP()) })
}

// Restart makes a Raft group's feeder drop its lanes, and begin at the checkpoint again.
func (r Replicas) Restart(group uint32) { r.a.feeders[group].requestRestart() }

// RestartAll is Restart for all Raft groups.
func (r Replicas) RestartAll() {
	for _, f := range r.a.feeders {
		f.requestRestart()
	}
}

// Damage is a topic with quarantined partitions on this node.
type Damage struct {
	Topic      uint64
	Name       string
	Partitions []PartitionStatus // quarantined
	Begun      bool              // a rebuild began, so the old replica may be gone
	Conflict   string            // why the rebuild needs an operator's request; empty if it does not
}

// Damaged lists the topics with quarantined partitions or an unfinished rebuild.
func (r Replicas) Damaged() []Damage {
	by := make(map[uint64]*Damage)
	for _, topic := range r.a.notes.Quarantines.Rebuilds() {
		if lanes := r.a.lanesOf(topic); len(lanes) > 0 {
			by[topic] = &Damage{Topic: topic, Name: lanes[0].name, Begun: true}
		}
	}
	for _, l := range r.a.exceptions() {
		_, offline := l.status()
		if offline == nil || !offline.State.IsQuarantined() {
			continue
		}
		topic := l.tp.Topic
		if by[topic] == nil {
			by[topic] = &Damage{Topic: topic, Name: l.name, Begun: r.a.notes.Quarantines.Rebuilding(topic)}
		}
		by[topic].Partitions = append(by[topic].Partitions, *offline)
	}

	out := make([]Damage, 0, len(by))
	for _, d := range by {
		d.Conflict = repair.WhyManual(r.Conflicts(), d.Topic)
		slices.SortFunc(d.Partitions, func(a, b PartitionStatus) int { return cmp.Compare(a.Partition, b.Partition) })
		out = append(out, *d)
	}
	slices.SortFunc(out, func(a, b Damage) int { return cmp.Compare(a.Topic, b.Topic) })
	return out
}
