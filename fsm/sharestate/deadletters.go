package sharestate

import "slices"

// A record that needs a dead letter becomes done, and enters SharePartition.DeadLetters by the same Update. A later Update
// removes it, once the dead-letter topic has the letter. Neither a deletion of records nor a reset does.

// rejectedFlag is set in the Count of a dead letter whose record a member has rejected. The bits below are the delivery count.
const rejectedFlag = 1 << 14

// DeadLetterCount returns the Count of a run of dead letters. It is neither 0 nor Done.
func DeadLetterCount(deliveries int16, rejected bool) int16 {
	count := min(max(deliveries, 1), rejectedFlag-2)
	if rejected {
		count |= rejectedFlag
	}
	return count
}

// DeadLetter is the inverse of DeadLetterCount.
func (r Run) DeadLetter() (deliveries int16, rejected bool) {
	return r.Count &^ rejectedFlag, r.Count&rejectedFlag != 0
}

// DeadLettersFrom counts the unwritten dead letters from an offset on. If there are any, first is the lowest.
func (q *SharePartition) DeadLettersFrom(offset int64) (first, n int64) {
	for _, r := range slices.Backward(q.DeadLetters) {
		if r.End > offset {
			first = max(r.First, offset)
			n += r.End - first
		}
	}
	return first, n
}

// HaveDeadLetters reports whether any dead letter is unwritten.
func (qs SharePartitions) HaveDeadLetters() bool {
	for _, q := range qs.All() {
		if len(q.DeadLetters) > 0 {
			return true
		}
	}
	return false
}

func (q *SharePartition) updateDeadLetters(runs []Run) {
	if len(runs) > 0 {
		q.DeadLetters = slices.DeleteFunc(highest(q.DeadLetters, runs, 0), func(r Run) bool { return r.Count == Done })
	}
}
