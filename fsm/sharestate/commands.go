package sharestate

import (
	"errors"
	"iter"

	"lockstep/fsm/partlog"
)

// Key names a share-partition.
type Key struct {
	Group string
	TP    partlog.TP
}

// SharePartitions are the share-partitions of one Raft group, by partition and share group. No inner map is empty.
type SharePartitions map[partlog.TP]map[string]*SharePartition

// Get returns nil if there is no such share-partition.
func (qs SharePartitions) Get(k Key) *SharePartition { return qs[k.TP][k.Group] }

// All yields the share-partitions in no order.
func (qs SharePartitions) All() iter.Seq2[Key, *SharePartition] {
	return func(yield func(Key, *SharePartition) bool) {
		for tp, ofPartition := range qs {
			for group, q := range ofPartition {
				if !yield(Key{group, tp}, q) {
					return
				}
			}
		}
	}
}

// Memory estimates the bytes on the heap.
func (qs SharePartitions) Memory() int {
	n := 256 * len(qs) // a partition's map
	for k, q := range qs.All() {
		n += 126 + len(k.Group) + 24*(cap(q.Runs)+cap(q.DeadLetters))
	}
	return n
}

func (qs SharePartitions) put(k Key, q *SharePartition) {
	if qs[k.TP] == nil {
		qs[k.TP] = make(map[string]*SharePartition)
	}
	qs[k.TP][k.Group] = q
}

// Log is a partition's committed log.
type Log struct{ Start, End int64 }

func (l Log) endsBefore(runs []Run) bool { return len(runs) > 0 && runs[len(runs)-1].End > l.End }

// Head begins every command.
type Head struct {
	Key
	StateEpoch StateEpoch
	Term       uint64 // the leader's Raft term; in a later one, other members may have acquired the records
}

// Header implements Command.
func (h *Head) Header() *Head { return h }

// Command is Open, Update or Drop.
type Command interface {
	Header() *Head
	Body() []byte
}

// Open creates a share-partition, or replaces one of an older state epoch. Start is clamped to the log.
type Open struct {
	Head
	Start int64
}

// Update raises delivery counts, and advances the start offset past what is done.
type Update struct {
	Head
	Runs []Run // in order, without overlap
	// DeadLetters are added to those of the share-partition, or removed if their Count is Done. From feature level 11 on.
	DeadLetters []Run
}

// Drop deletes a share-partition whose dead letters are all written.
type Drop struct{ Head }

var (
	errOtherTerm       = errors.New("it was decided in another term")
	errOtherStateEpoch = errors.New("the share-partition was reset or deleted")
	errBeyondLog       = errors.New("it names offsets beyond the log end offset")
	errDeadLetters     = errors.New("the share-partition has dead letters to write")
)

// Apply applies a command of an entry with that term. After an error nothing has changed.
func (qs SharePartitions) Apply(term uint64, log Log, c Command) error {
	h := c.Header()
	if h.Term != term {
		return errOtherTerm
	}
	q := qs.Get(h.Key)
	if open, ok := c.(*Open); ok {
		if q == nil || q.StateEpoch.Before(h.StateEpoch) {
			next := &SharePartition{StateEpoch: h.StateEpoch, Start: min(max(open.Start, log.Start), log.End)}
			if q != nil {
				next.DeadLetters = q.DeadLetters
			}
			qs.put(h.Key, next)
		}
		return nil
	}
	if q == nil || q.StateEpoch != h.StateEpoch {
		return errOtherStateEpoch
	}
	switch c := c.(type) {
	case *Update:
		if log.endsBefore(c.Runs) || log.endsBefore(c.DeadLetters) {
			return errBeyondLog
		}
		q.raise(c.Runs)
		q.updateDeadLetters(c.DeadLetters)
	case *Drop:
		if len(q.DeadLetters) > 0 {
			return errDeadLetters
		}
		delete(qs[h.TP], h.Group)
		if len(qs[h.TP]) == 0 {
			delete(qs, h.TP)
		}
	}
	return nil
}

// Fit clamps a partition's share-partitions to its log, after a deletion of records or a truncation.
func (qs SharePartitions) Fit(tp partlog.TP, log Log) {
	for _, q := range qs[tp] {
		q.raiseStart(log.Start)
		q.truncate(log.End)
	}
}
