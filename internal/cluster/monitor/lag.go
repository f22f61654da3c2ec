package monitor

import (
	"math"
	"slices"
	"sort"
	"time"
)

// maxCommitMarks bounds the marks of one group. They are sparser the older they are, so that
// every age is right to about a tenth.
const maxCommitMarks = 256

// commitMark: at this time the node knew that the entries up to applied were committed.
type commitMark struct {
	at      time.Time // on the monotonic clock
	applied uint64
}

// commitMarks gives an age to an entry that the broker lacks. The goroutine that announces owns
// it and adds a few marks a second, so producing costs nothing. Entries from before the start
// of the process count as committed at its start.
type commitMarks struct{ marks []commitMark }

// note adds a mark if the applied index has grown.
func (m *commitMarks) note(now time.Time, applied uint64) {
	if k := len(m.marks); applied == 0 || k > 0 && m.marks[k-1].applied >= applied {
		return
	}
	if len(m.marks) == maxCommitMarks {
		m.thin(now)
	}
	m.marks = append(m.marks, commitMark{now, applied})
}

// thin removes the mark whose loss changes ages least, in proportion. The first one stays.
func (m *commitMarks) thin(now time.Time) {
	least, at := math.Inf(1), 1
	for i := 1; i < len(m.marks)-1; i++ {
		if gap := float64(m.marks[i+1].at.Sub(m.marks[i-1].at)) / float64(now.Sub(m.marks[i].at)); gap < least {
			least, at = gap, i
		}
	}
	m.marks = slices.Delete(m.marks, at, at+1)
}

// age returns the minimum age of the oldest committed entry after onBroker, 0 if there is none.
func (m *commitMarks) age(now time.Time, onBroker uint64) time.Duration {
	i := sort.Search(len(m.marks), func(i int) bool { return m.marks[i].applied > onBroker })
	if i == len(m.marks) {
		return 0
	}
	return now.Sub(m.marks[i].at)
}

// lagSeconds returns how far a broker with a group's entries up to onBroker is behind the applied
// index.
func (c *Monitor) lagSeconds(group uint32, onBroker, applied uint64) (seconds float64) {
	m, now := &c.own.commitMarks[group], time.Now()
	m.note(now, applied)
	return m.age(now, onBroker).Seconds()
}

// appliedAt returns an index that was applied at a time, 0 if none is known.
func (m *commitMarks) appliedAt(at time.Time) uint64 {
	i := sort.Search(len(m.marks), func(i int) bool { return m.marks[i].at.After(at) })
	if i == 0 {
		return 0
	}
	return m.marks[i-1].applied
}
