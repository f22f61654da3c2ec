package replicastate

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"iter"
	"slices"

	"lockstep/fsm"
)

// Table is what one node has of each partition of a Raft group. In the zero value every partition is Unknown.
type Table struct {
	// Others is the state of every partition that Listed lacks.
	Others State   `json:"others"`
	Listed ByState `json:"listed,omitempty"`
	// Partitions is the number of the Raft group's partitions, as far as the node has applied the log.
	Partitions int `json:"partitions,omitempty"`

	// WrittenOff are the damaged replicas whose loss an operator has accepted, or that lack only unacknowledged records.
	WrittenOff Set `json:"written_off,omitempty"`
	// Foreign are the quarantined replicas that another program has written to, so they may have records that no other node has.
	Foreign Set `json:"foreign,omitempty"`

	// Unserved are the partitions that the node cannot serve to clients although it leads the Raft group. A new leader must first
	// have every batch of earlier terms on its broker, even those that are not due yet.
	Unserved Set `json:"unserved,omitempty"`
	// Creating are those of Unserved that have never had a record, and only wait for the broker to create them.
	Creating Set `json:"creating,omitempty"`
}

// ByState has the partitions that are in each state.
type ByState map[State]Set

// UnmarshalJSONFrom implements json.UnmarshalerFrom. It merges the states of later releases, which are all read as Unknown.
func (b *ByState) UnmarshalJSONFrom(dec *jsontext.Decoder) error {
	var byName map[string]Set
	if err := json.UnmarshalDecode(dec, &byName); err != nil {
		return err
	}

	*b = make(ByState)
	var unknown []fsm.TP
	for name, partitions := range byName {
		if s := stateNamed(name); s == Unknown {
			unknown = slices.AppendSeq(unknown, partitions.All())
		} else {
			(*b)[s] = partitions
		}
	}
	if len(unknown) > 0 {
		(*b)[Unknown] = SetOf(unknown...)
	}
	return nil
}

// TableOf returns a table in which the partitions that states lacks are in the state others.
func TableOf(others State, states map[fsm.TP]State) Table {
	byState := make(map[State][]fsm.TP)
	for tp, s := range states {
		if s != others {
			byState[s] = append(byState[s], tp)
		}
	}

	t := Table{Others: others, Listed: make(map[State]Set, len(byState))}
	for s, partitions := range byState {
		t.Listed[s] = SetOf(partitions...)
	}
	return t
}

// State returns the state of a partition.
func (t *Table) State(tp fsm.TP) State {
	for s, partitions := range t.Listed {
		if partitions.Has(tp) {
			return s
		}
	}
	return t.Others
}

// Exceptions yields the listed partitions in no particular order.
func (t *Table) Exceptions() iter.Seq2[fsm.TP, State] {
	return func(yield func(fsm.TP, State) bool) {
		for s, partitions := range t.Listed {
			for tp := range partitions.All() {
				if !yield(tp, s) {
					return
				}
			}
		}
	}
}

// Select returns the listed partitions whose state matches.
func (t *Table) Select(matches func(State) bool) Set {
	var selected []fsm.TP
	for s, partitions := range t.Listed {
		if matches(s) {
			selected = slices.AppendSeq(selected, partitions.All())
		}
	}
	return SetOf(selected...)
}

// Count returns the number of partitions whose state matches. If Others matches, it counts as at least one partition, because the
// node may not know all of them.
func (t *Table) Count(matches func(State) bool) int {
	if !matches(t.Others) {
		return t.countListed(matches)
	}
	listed := t.countListed(func(State) bool { return true })
	return t.countListed(matches) + max(t.Partitions-listed, 1)
}

func (t *Table) countListed(matches func(State) bool) (count int) {
	for s, partitions := range t.Listed {
		if matches(s) {
			count += partitions.Len()
		}
	}
	return count
}

// Any reports whether any partition is in a state.
func (t *Table) Any(s State) bool { return t.Others == s || len(t.Listed[s]) > 0 }

// MayCopyFrom reports whether a peer may copy a partition from this node's broker. A replica that is behind is a source too: what it
// has is correct, and its node's Raft log brings the rest. While any peer has such a replica, no record counts as lost.
func (t *Table) MayCopyFrom(tp fsm.TP) bool { return t.State(tp).IsServed() && !t.Unserved.Has(tp) }

// Offline counts the partitions that are not known to be served.
func (t *Table) Offline() int { return t.Count(func(s State) bool { return !s.IsServed() }) }

// Damaged counts the damaged replicas.
func (t *Table) Damaged() int { return t.Count(State.IsDamaged) }

// OnlyWrittenOff reports whether every damaged replica is written off, which is also so if none is damaged.
func (t *Table) OnlyWrittenOff() bool {
	if t.Others.IsDamaged() {
		return false
	}
	for tp, s := range t.Exceptions() {
		if s.IsDamaged() && !t.WrittenOff.Has(tp) {
			return false
		}
	}
	return true
}

// IsBeyondWaiting reports whether no wait will complete a replica, because it is written off or its broker refuses a batch.
func (t *Table) IsBeyondWaiting(tp fsm.TP) bool {
	return t.WrittenOff.Has(tp) || t.State(tp) == Refused
}
