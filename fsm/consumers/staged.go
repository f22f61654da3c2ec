package consumers

import (
	"iter"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
)

// A transaction's offsets are staged (in Kafka pending), and committed by the entry that commits the transaction. They stay
// staged, and the partition's offset is unstable, until the transaction completes. Of two commits the one sent later wins, so a
// commit drops the offsets staged before it.

// Staging is one transaction's staged offsets, with an entry for every group added to it. Only this package modifies it.
type Staging map[string]map[partlog.TP]*stagedOffset

type stagedOffset struct {
	OffsetToCommit
	group string
	owner Staging
	order uint64
}

// Add lets the transaction stage offsets of a consumer group.
func (s *Staging) Add(group string) {
	if *s == nil {
		*s = make(Staging)
	}
	if !s.Has(group) {
		(*s)[group] = make(map[partlog.TP]*stagedOffset)
	}
}

// Has reports whether a consumer group was added.
func (s Staging) Has(group string) bool { return s[group] != nil }

// Size estimates the bytes that a transaction's groups and offsets take.
func (s Staging) Size() (n int) {
	for group, staged := range s {
		n += groupBytes + len(group)
		for _, o := range staged {
			n += 128 + len(o.Metadata)
		}
	}
	return n
}

// LacksOffsets reports whether a consumer group was added, and has no staged offsets.
func (s Staging) LacksOffsets() bool {
	for _, staged := range s {
		if len(staged) == 0 {
			return true
		}
	}
	return false
}

// Stage stages offsets of a consumer group that was added. It returns Kafka's error code for each.
func (s *State) Stage(env Env, t Staging, group string, offsets []OffsetToCommit) []int16 {
	codes := make([]int16, len(offsets))
	for i, o := range offsets {
		codes[i] = env.checkOffset(&o)
		if s.Shared(group) != nil {
			codes[i] = kerr.GroupIDNotFound.Code
		}
		if codes[i] != 0 {
			continue
		}
		if old := t[group][o.TP]; old != nil {
			s.unstage(old)
		}
		s.LastStaged++
		o.LeaderEpoch = env.keptEpoch(o.LeaderEpoch)
		s.stage(&stagedOffset{o, group, t, s.LastStaged})
	}
	return codes
}

// Unstage drops the offsets of a completed transaction.
func (s *State) Unstage(t Staging) {
	for _, offsets := range t {
		for _, o := range offsets {
			s.unstage(o)
		}
	}
}

// ForgetStaged drops all staged offsets. Call it when all transaction state is discarded.
func (s *State) ForgetStaged() {
	clear(s.staged)
	s.LastStaged = 0
}

func (s *State) stage(o *stagedOffset) {
	if s.staged[o.group] == nil {
		s.staged[o.group] = make(map[partlog.TP][]*stagedOffset)
	}
	s.staged[o.group][o.TP] = append(s.staged[o.group][o.TP], o)
	o.owner[o.group][o.TP] = o
}

func (s *State) unstage(o *stagedOffset) {
	s.dropStagedIf(o.group, o.TP, func(other *stagedOffset) bool { return other == o })
}

// dropStaged drops all that is staged for a partition.
func (s *State) dropStaged(group string, tp partlog.TP) {
	s.dropStagedIf(group, tp, func(*stagedOffset) bool { return true })
}

func (s *State) dropStagedIf(group string, tp partlog.TP, drops func(*stagedOffset) bool) {
	ofGroup := s.staged[group]
	if ofGroup[tp] == nil {
		return
	}
	ofGroup[tp] = slices.DeleteFunc(ofGroup[tp], func(o *stagedOffset) bool {
		drop := drops(o)
		if drop {
			delete(o.owner[group], tp)
		}
		return drop
	})
	if len(ofGroup[tp]) == 0 {
		delete(ofGroup, tp)
	}
	if len(ofGroup) == 0 {
		delete(s.staged, group)
	}
}

func (s *State) dropStagedOfGroup(group string) {
	for tp := range s.staged[group] {
		s.dropStaged(group, tp)
	}
}

func (s *State) dropStagedOfTopic(topic uint64) {
	for group, partitions := range s.staged {
		for tp := range partitions {
			if tp.Topic == topic {
				s.dropStaged(group, tp)
			}
		}
	}
}

// CommitStaged commits a transaction's offsets. Map order does not matter, because each is for a different partition.
func (s *State) CommitStaged(env Env, t Staging) {
	for group, offsets := range t {
		for tp, o := range offsets {
			s.storeOffset(group, tp, CommittedOffset{Offset: o.Offset, Metadata: o.Metadata, CommitMs: env.ClockMs, LeaderEpoch: o.LeaderEpoch})
			s.dropStagedIf(group, tp, func(other *stagedOffset) bool { return other.order < o.order })
		}
	}
}

// Unstable yields the partitions for which an uncompleted transaction has staged a consumer group's offset, in no
// order.
func (s *State) Unstable(group string) iter.Seq[partlog.TP] { return maps.Keys(s.staged[group]) }
