package monitor

import (
	"math"
	"slices"
	"sort"
	"time"
)

// maxCommitMarks bounds the samples per group. Older samples are thinned out, which keeps ages accurate to about 10%.
const maxCommitMarks = 256

// commitMark is one sample: the applied index at a time.
type commitMark struct {
	at      time.Time // on the monotonic clock
	applied uint64
}

// commitMarks samples the applied index a few times a second, to express a broker's lag in seconds at no cost to the produce
// path. Entries from before the process started count as committed at its start. announceLoop owns it.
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

// thin drops the sample whose removal adds the least relative error. The first sample is kept.
func (m *commitMarks) thin(now time.Time) {
	least := math.Inf(1)
	at := 1
	for i := 1; i < len(m.marks)-1; i++ {
		if gap := float64(m.marks[i+1].at.Sub(m.marks[i-1].at)) / float64(now.Sub(m.marks[i].at)); gap < least {
			least = gap
			at = i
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

// lagSeconds returns the lag of a broker that has a group's entries up to index onBroker.
func (m *Monitor) lagSeconds(group uint32, onBroker, applied uint64) (seconds float64) {
	marks := &m.own.commitMarks[group]
	now := time.Now()
	marks.note(now, applied)
	return marks.age(now, onBroker).Seconds()
}

// appliedAt returns an index that was applied at a time, 0 if none is known.
func (m *commitMarks) appliedAt(at time.Time) uint64 {
	i := sort.Search(len(m.marks), func(i int) bool { return m.marks[i].at.After(at) })
	if i == 0 {
		return 0
	}
	return m.marks[i-1].applied
}
