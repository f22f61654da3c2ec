package consumers

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/fsm/partlog"
)

// Lag monitors learn of deletions from tombstones in __consumer_offsets. A new coordinator must serve the same tombstones as its
// predecessor, so the catalog records deletions.

const (
	// DeletionsKeptMs is Kafka's delete.retention.ms.
	DeletionsKeptMs = 24 * 3600 * 1000
	// MaxDeletionsBytes bounds the recorded deletions. The oldest are evicted first.
	MaxDeletionsBytes = 4 << 20
)

// OffsetKey identifies a committed offset. It uses the topic's name, to outlive the topic. An empty Topic means the whole group.
type OffsetKey struct {
	Group, Topic string
	Partition    int32
}

// Compare orders keys by group, topic and partition. A whole group's key comes first.
func (k OffsetKey) Compare(o OffsetKey) int {
	return cmp.Or(cmp.Compare(k.Group, o.Group), cmp.Compare(k.Topic, o.Topic), cmp.Compare(k.Partition, o.Partition))
}

// Bytes estimates what a deletion takes, in memory or encoded.
func (k OffsetKey) Bytes() int { return 128 + 2*len(k.Group) + len(k.Topic) }

// Deletion is an entry of State.Deleted as a state encodes it.
type Deletion struct {
	Group     []byte `json:"g"`
	Topic     string `json:"t,omitempty"`
	Partition int32  `json:"p,omitempty"`
	AtMs      int64  `json:"ms"`
}

// Deletions returns State.Deleted, sorted.
func (s *State) Deletions() (all []Deletion) {
	for _, k := range slices.SortedFunc(maps.Keys(s.Deleted), OffsetKey.Compare) {
		all = append(all, Deletion{[]byte(k.Group), k.Topic, k.Partition, s.Deleted[k]})
	}
	return all
}

// Remember is the inverse of Deletions.
func (s *State) Remember(all []Deletion) {
	for _, d := range all {
		s.remember(OffsetKey{string(d.Group), d.Topic, d.Partition}, d.AtMs)
	}
}

func (s *State) remember(k OffsetKey, atMs int64) {
	if _, known := s.Deleted[k]; !known {
		s.deletedBytes += k.Bytes()
	}
	s.Deleted[k] = atMs
}

// deleteOffsetsIf deletes the committed offsets of a group that match.
func (s *State) deleteOffsetsIf(env Env, group string, match func(partlog.TP, CommittedOffset) bool) {
	for tp, o := range s.Groups[group].Offsets {
		if match(tp, o) {
			s.deleteOffset(env, group, tp)
		}
	}
}

// deleting buffers the offsets that the current command has deleted, until they exceed MaxDeletionsBytes.
type deleting struct {
	keys  []OffsetKey
	bytes int
}

func (s *State) deleteOffset(env Env, group string, tp partlog.TP) {
	s.removeOffset(group, tp)
	if env.Deletions && s.deleting.bytes <= MaxDeletionsBytes {
		k := OffsetKey{group, env.TopicName(tp.Topic), tp.Partition}
		s.deleting = deleting{append(s.deleting.keys, k), s.deleting.bytes + k.Bytes()}
	}
}

// drop deletes a group that exists.
func (s *State) drop(env Env, group string) {
	s.deleteOffsetsIf(env, group, func(partlog.TP, CommittedOffset) bool { return true })
	if env.Deletions && s.Shared(group) == nil {
		s.remember(OffsetKey{Group: group}, env.ClockMs)
	}
	s.removeGroup(group)
}

// endDeletions records a command's deletions at its end, so that the result does not depend on map iteration order. If they
// exceed the limit, none is recorded: choosing among millions would stall the catalog.
func (s *State) endDeletions(env Env) {
	if s.deleting.bytes <= MaxDeletionsBytes {
		for _, k := range s.deleting.keys {
			s.remember(k, env.ClockMs)
		}
	}
	s.deleting = deleting{}
	if s.deletedBytes > MaxDeletionsBytes {
		s.keepNewestDeletions()
	}
}

// keepNewestDeletions evicts down to 3/4 of the limit. At equal age group tombstones stay: some monitors read only those.
func (s *State) keepNewestDeletions() {
	type entry struct {
		OffsetKey
		atMs int64
	}
	all := make([]entry, 0, len(s.Deleted))
	for k, at := range s.Deleted {
		all = append(all, entry{k, at})
	}
	slices.SortFunc(all, func(a, b entry) int {
		if a.atMs != b.atMs || a.Topic != b.Topic {
			return cmp.Or(cmp.Compare(b.atMs, a.atMs), cmp.Compare(a.Topic, b.Topic))
		}
		return a.Compare(b.OffsetKey)
	})
	s.Deleted = make(map[OffsetKey]int64) // a map does not shrink
	s.deletedBytes = 0
	for _, e := range all {
		if s.deletedBytes >= MaxDeletionsBytes/4*3 {
			break
		}
		s.remember(e.OffsetKey, e.atMs)
	}
}

func (s *State) expireDeletions(env Env) {
	for k, at := range s.Deleted {
		if env.ClockMs-at >= DeletionsKeptMs {
			delete(s.Deleted, k)
			s.deletedBytes -= k.Bytes()
		}
	}
}
