package repair

import (
	"cmp"
	"fmt"
)

// KeyDifference names a key whose last value differs between two brokers. Keys are users' data, so
// it has only offsets: those of the last values, −1 where the key has none.
type KeyDifference struct {
	// Here is the offset of one key's last value on this node's broker, or -1 if it has none.
	Here int64 `json:"here"`
	// There is the offset of the same key's last value on the peer's broker, or -1 if it has none.
	There int64 `json:"there"`
}

// Offset returns the lowest offset at which either broker has the key's last value.
func (d *KeyDifference) Offset() int64 {
	if d.Here < 0 || d.There < 0 {
		return max(d.Here, d.There)
	}
	return min(d.Here, d.There)
}

// Describe says which value each broker has. here and there are the names to use for the brokers.
func (d *KeyDifference) Describe(here, there string) string {
	value := func(offset int64) string {
		if offset < 0 {
			return "no value"
		}
		return fmt.Sprintf("the value at offset %d", offset)
	}
	return fmt.Sprintf("a key has %s on %s, and %s on %s", value(d.Here), here, value(d.There), there)
}

// against describes the difference between the local broker and a node's.
func (d *KeyDifference) against(node int32) string {
	return d.Describe("this broker", fmt.Sprint("the broker of node ", node))
}

// The sides of a comparison.
const (
	local = iota
	remote
)

// keyDifferences holds, for each kind of difference between two logs, the one with the lowest offset, or nil if there is none.
type keyDifferences struct {
	// wrong[side] is set if that log is missing a record that no log cleaner can have removed.
	wrong [2]*KeyDifference
	// more[side] is set if that log has a value for a key that the other log does not have at all. Either log may be wrong.
	more [2]*KeyDifference

	end int64 // the logs were compared below it
}

// first returns the difference to report, or nil if the logs agree. It prefers a difference that suggests that the local log is wrong.
func (ds keyDifferences) first() *KeyDifference {
	return cmp.Or(ds.wrong[local], ds.more[local], ds.wrong[remote], ds.more[remote])
}

// firstMissing returns a difference in which the local log is missing a record, or nil if there is none.
func (ds keyDifferences) firstMissing() *KeyDifference {
	return cmp.Or(ds.wrong[local], ds.more[remote])
}

// lastRecords are the newest records of a key in both logs, by side.
type lastRecords struct {
	offset    [2]int64 // −1: the log has none
	tombstone [2]bool
}

var noRecords = lastRecords{offset: [2]int64{-1, -1}}

// with returns the key's last records after r is taken into account.
func (l lastRecords) with(r keyed) lastRecords {
	for side, has := range r.in {
		if has && r.offset > l.offset[side] {
			l.offset[side] = r.offset
			l.tombstone[side] = r.tombstone
		}
	}
	return l
}

// from forgets the records below a log start.
func (l lastRecords) from(start int64) lastRecords {
	for side, offset := range l.offset {
		if offset < start {
			l.offset[side] = -1
		}
	}
	return l
}

// value returns the offset of a side's last value, −1 if it has none.
func (l lastRecords) value(side int) int64 {
	if l.tombstone[side] {
		return -1
	}
	return l.offset[side]
}

func (l lastRecords) differ() bool { return l.value(local) != l.value(remote) }

func (l lastRecords) difference() *KeyDifference {
	return &KeyDifference{l.value(local), l.value(remote)}
}

// newer returns the side that has the later record.
func (l lastRecords) newer() int {
	if l.offset[local] > l.offset[remote] {
		return local
	}
	return remote
}

// slotFor classifies a key whose last values differ, and returns the field for its kind of difference. Above lastGap, at least one
// of the logs has a record at every offset.
//
// The log cleaner removes a value before it removes the key's next record, so a log that still has an older value has lost that
// next record. A value can vanish completely only after a tombstone, and the removed tombstone would have left a gap in both logs.
func (ds *keyDifferences) slotFor(l lastRecords, lastGap int64) **KeyDifference {
	newer := l.newer()
	older := local + remote - newer

	if l.value(older) >= 0 || l.offset[newer] > lastGap {
		return &ds.wrong[older]
	}
	return &ds.more[newer]
}
