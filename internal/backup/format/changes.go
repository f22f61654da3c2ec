package format

import (
	"maps"

	"lockstep/kafkawire"
)

// Changes are the delta between the states of two consecutive restore points.
type Changes struct {
	Cluster         *Cluster                           `json:"cluster,omitempty"`
	Topics          Edits[uint64, Topic]               `json:"topics,omitzero"`
	Partitions      Edits[TP, Partition]               `json:"partitions,omitzero"`
	UncommittedTxns Edits[Transaction, UncommittedTxn] `json:"skipped,omitzero"`
	Offsets         Edits[GroupTP, Offset]             `json:"offsets,omitzero"`
	ACLs            Edits[kafkawire.ACL, bool]         `json:"acls,omitzero"`
	Quotas          Edits[kafkawire.Quota, float64]    `json:"quotas,omitzero"`
	Users           Edits[kafkawire.User, Bytes]       `json:"users,omitzero"`

	ShareOffsets Edits[GroupTP, int64]           `json:"queues,omitzero"`
	GroupConfigs Edits[Bytes, map[string]string] `json:"group_configs,omitzero"`
	Excluded     Edits[string, bool]             `json:"excluded,omitzero"`
}

// Edits are the changes of one map.
type Edits[K comparable, V any] struct {
	Set     []Entry[K, V] `json:"set,omitempty"`
	Deleted []K           `json:"gone,omitempty"`
}

// Entry is a key with its new value.
type Entry[K comparable, V any] struct {
	Key   K `json:"key"`
	Value V `json:"value"`
}

// ChangesSince returns the changes from an earlier state to s.
func (s *State) ChangesSince(old *State) Changes {
	c := Changes{Topics: edits(old.Topics, s.Topics, Topic.equal), Partitions: edits(old.Partitions, s.Partitions, same),
		UncommittedTxns: edits(old.UncommittedTxns, s.UncommittedTxns, same), Offsets: edits(old.Offsets, s.Offsets, same),
		ACLs: edits(old.ACLs, s.ACLs, same), Quotas: edits(old.Quotas, s.Quotas, same), Users: edits(old.Users, s.Users, same),
		ShareOffsets: edits(old.ShareOffsets, s.ShareOffsets, same), GroupConfigs: edits(old.GroupConfigs, s.GroupConfigs, maps.Equal),
		Excluded: edits(old.Excluded, s.Excluded, same)}
	if !s.Cluster.equal(old.Cluster) {
		c.Cluster = new(s.Cluster)
	}
	return c
}

func same[V comparable](a, b V) bool { return a == b }

func edits[K comparable, V any](old, now map[K]V, equal func(V, V) bool) (e Edits[K, V]) {
	kept := 0
	for k, v := range now {
		was, known := old[k]
		if known {
			kept++
		}
		if !known || !equal(was, v) {
			e.Set = append(e.Set, Entry[K, V]{k, v})
		}
	}
	if kept == len(old) {
		return e
	}
	for k := range old {
		if _, exists := now[k]; !exists {
			e.Deleted = append(e.Deleted, k)
		}
	}
	return e
}

func (e Edits[K, V]) count() int { return len(e.Set) + len(e.Deleted) }

func (c *Changes) IsEmpty() bool {
	return c.Cluster == nil && c.Topics.count()+c.Partitions.count()+c.UncommittedTxns.count()+c.Offsets.count()+c.ACLs.count()+c.Quotas.count()+c.Users.count()+
		c.ShareOffsets.count()+c.GroupConfigs.count()+c.Excluded.count() == 0
}

// Apply advances the state by the next object's changes.
func (s *State) Apply(o *Object) {
	if o.Name.IsSnapshot() {
		*s = State{}
	}
	c := &o.Changes
	if c.Cluster != nil {
		s.Cluster = *c.Cluster
	}
	c.Topics.apply(&s.Topics)
	c.Partitions.apply(&s.Partitions)
	c.UncommittedTxns.apply(&s.UncommittedTxns)
	c.Offsets.apply(&s.Offsets)
	c.ACLs.apply(&s.ACLs)
	c.Quotas.apply(&s.Quotas)
	c.Users.apply(&s.Users)
	c.ShareOffsets.apply(&s.ShareOffsets)
	c.GroupConfigs.apply(&s.GroupConfigs)
	c.Excluded.apply(&s.Excluded)
}

func (e Edits[K, V]) apply(m *map[K]V) {
	if *m == nil {
		*m = make(map[K]V, len(e.Set))
	}
	for _, entry := range e.Set {
		(*m)[entry.Key] = entry.Value
	}
	for _, k := range e.Deleted {
		delete(*m, k)
	}
}
