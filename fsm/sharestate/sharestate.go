// Package sharestate is the replicated state of share-partitions (KIP-932): one share group's progress in one partition. It is
// kept in that partition's Raft group. Like package fsm it is deterministic: no clock, randomness or I/O.
package sharestate

import (
	"cmp"
	"math"
	"slices"
)

// StateEpoch is the position in the catalog's log at which a share-partition was created or reset. A later one replaces the
// share-partition's state.
type StateEpoch struct {
	Recovery int16
	Index    uint64
}

// Before says whether s is the older state epoch.
func (s StateEpoch) Before(o StateEpoch) bool {
	return cmp.Or(cmp.Compare(s.Recovery, o.Recovery), cmp.Compare(s.Index, o.Index)) < 0
}

// Done is the Count of offsets that are never delivered again (acknowledged or archived). No count is higher.
const Done = math.MaxInt16

// Run is the delivery count of the offsets [First, End).
type Run struct {
	First, End int64
	Count      int16
}

// SharePartition is a share-partition's state. It is modified in place.
type SharePartition struct {
	StateEpoch StateEpoch
	Start      int64 // the share-partition start offset: all below is done
	// Runs lie at or above Start, in order. Neighbours differ in their Count, and none has 0.
	Runs []Run
	// Deleted counts the offsets that left the log before they were done.
	Deleted int64
	// DeadLetters are the records whose dead letters are not written yet, in order. They may lie below Start.
	DeadLetters []Run
}

// DoneBelow counts the offsets between Start and end that are done.
func (q *SharePartition) DoneBelow(end int64) (n int64) {
	for _, r := range q.Runs {
		if r.Count == Done && r.First < end {
			n += min(r.End, end) - r.First
		}
	}
	return n
}

// raise merges runs into q.Runs, keeping each offset's higher delivery count. runs are sorted and do not overlap.
func (q *SharePartition) raise(runs []Run) {
	merged := highest(q.Runs, runs, q.Start)
	if len(merged) > 0 && merged[0].First == q.Start && merged[0].Count == Done {
		q.Start = merged[0].End
		merged = merged[1:]
	}
	q.Runs = merged
}

// highest returns the higher Count of each offset, beginning at an offset.
func highest(old, runs []Run, at int64) []Run {
	merged := make([]Run, 0, len(old)+len(runs))
	for len(old)+len(runs) > 0 {
		a, endA := countAt(&old, at)
		b, endB := countAt(&runs, at)
		r := Run{at, min(endA, endB), max(a, b)}
		switch n := len(merged); {
		case r.Count == 0:
		case n > 0 && merged[n-1].End == at && merged[n-1].Count == r.Count:
			merged[n-1].End = r.End
		default:
			merged = append(merged, r)
		}
		at = r.End
	}
	return merged
}

// countAt returns the delivery count at an offset, and the offset at which it changes. It drops the runs below at.
func countAt(runs *[]Run, at int64) (count int16, end int64) {
	for ; len(*runs) > 0; *runs = (*runs)[1:] {
		if r := (*runs)[0]; at < r.First {
			return 0, r.First
		} else if at < r.End {
			return r.Count, r.End
		}
	}
	return 0, math.MaxInt64
}

func (q *SharePartition) raiseStart(offset int64) {
	if offset > q.Start {
		q.Deleted += offset - q.Start - q.DoneBelow(offset)
		q.raise([]Run{{q.Start, offset, Done}})
	}
}

func (q *SharePartition) truncate(end int64) {
	q.Start = min(q.Start, end)
	q.Runs = below(q.Runs, end)
	q.DeadLetters = below(q.DeadLetters, end)
}

func below(runs []Run, end int64) []Run {
	runs = slices.DeleteFunc(runs, func(r Run) bool { return r.First >= end })
	if n := len(runs); n > 0 {
		runs[n-1].End = min(runs[n-1].End, end)
	}
	return runs
}
