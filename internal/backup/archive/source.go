package archive

import (
	"cmp"

	"lockstep/internal/backup/format"
)

// Source says which of the batches in a chain of objects are wanted, and where they belong.
type Source struct {
	Chain []Point
	Runs  map[format.TP][]Run // in the order of their offsets, which is that of the objects
	// Into is the id of the topic that gets the records. If it is 0, each topic gets its own.
	Into uint64
}

// Run is the wanted part of one upload of a partition; see format.Partition.Run.
type Run struct {
	Number     uint64
	Start, End int64
	// Uncommitted are the transactions whose batches are left out. Several runs may share the map.
	Uncommitted map[format.Transaction]format.UncommittedTxn
	// Forgotten are the transactions whose records were deleted before their outcome was known. Their batches below the offset
	// are left out.
	Forgotten map[format.Transaction]int64
	// Shift is added to the offsets of the records.
	Shift int64
}

// SourceOf returns the records that a read_committed consumer could read at the last point of a chain, whose state is s.
func SourceOf(chain []Point, s *format.State) Source {
	src := Source{Chain: chain, Runs: make(map[format.TP][]Run, len(s.Partitions))}
	for at, part := range s.Partitions {
		src.Runs[at] = []Run{{Number: part.Run, Start: part.Start, End: part.End, Uncommitted: s.UncommittedTxns}}
	}
	return src
}

// TargetTopic returns the topic that gets the records of a stored one.
func (s Source) TargetTopic(stored uint64) uint64 { return cmp.Or(s.Into, stored) }

// Target returns the partition that gets the records of a stored one.
func (s Source) Target(stored format.TP) format.TP {
	return format.TP{Topic: s.TargetTopic(stored.Topic), Partition: stored.Partition}
}

// Run returns the wanted part of an upload. ok is false if none of it is wanted.
func (s Source) Run(at format.TP, number uint64) (_ Run, ok bool) {
	for _, r := range s.Runs[at] {
		if r.Number == number {
			return r, true
		}
	}
	return Run{}, false
}

// NeededTopics returns the stored topics for which an object has wanted batches. from, if not nil, returns the offset in a target
// partition below which nothing is needed.
func (s Source) NeededTopics(o *format.Object, from func(target format.TP) int64) map[uint64]bool {
	needed := make(map[uint64]bool)
	for _, e := range o.Partitions.Set {
		r, wanted := s.Run(e.Key, e.Value.Run)
		if !wanted || e.Value.StoredEnd <= r.Start {
			continue
		}
		if from == nil || e.Value.StoredEnd+r.Shift > from(s.Target(e.Key)) {
			needed[e.Key.Topic] = true
		}
	}
	return needed
}

// Omits reports whether a batch is left out of the run, because of its transaction. base is its stored offset.
func (r Run) Omits(t format.Transaction, base int64) bool {
	_, uncommitted := r.Uncommitted[t]
	return uncommitted || base < r.Forgotten[t]
}
