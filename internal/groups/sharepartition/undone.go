package sharepartition

import (
	"math"
	"slices"
	"sort"
	"time"

	"lockstep/fsm/sharestate"
	"lockstep/kafkawire"
)

type offsets = kafkawire.Offsets

// state is the leader's view of records that are not yet acknowledged or archived ("done").
type state struct {
	count      int16 // of deliveries
	together   int64 // how many records the last delivery had; 0: unknown
	acquiredBy *session
	until      time.Time // when the acquisition lock expires
	writing    bool      // a state update for them is in flight
}

func (s *state) available() bool { return s.acquiredBy == nil && !s.writing }

// stretch is consecutive offsets with the same state.
type stretch struct {
	offsets
	state
}

func size(o offsets) int64 { return o.End - o.First }

// undone are all offsets of a share-partition that are not done, in order. The last stretch has no end.
type undone []stretch

func undoneOf(q *sharestate.SharePartition) undone {
	u := undone{{First: q.Start, End: math.MaxInt64}}
	u.commit(q.Runs)
	return u
}

// from returns the stretches that end above an offset.
func (u undone) from(offset int64) undone {
	return u[sort.Search(len(u), func(i int) bool { return u[i].End > offset }):]
}

// allAcquiredBy reports whether a session has acquired all of the offsets.
func (u undone) allAcquiredBy(s *session, o offsets) bool {
	for _, st := range u.from(o.First) {
		if st.First > o.First || st.acquiredBy != s {
			return false
		}
		o.First = st.End
		if o.First >= o.End {
			return true
		}
	}
	return false
}

// inFlight counts the records that were delivered.
func (u undone) inFlight() (n int64) {
	for i := range u {
		if u[i].count > 0 {
			n += size(u[i].offsets)
		}
	}
	return n
}

// availableBelow counts the offsets below end that may be delivered.
func (u undone) availableBelow(end int64) (n int64) {
	for i := range u {
		if u[i].available() {
			n += max(min(u[i].End, end)-u[i].First, 0)
		}
	}
	return n
}

// edit calls change with each part of a stretch that lies in one of n ranges, which are in order and do not
// overlap. A part that gets the count sharestate.Done is removed. It takes one pass, however many ranges there are.
func (u *undone) edit(n int, rangeAt func(int) offsets, change func(i int, part *stretch)) {
	next := make(undone, 0, len(*u)+2)
	i := 0
	for _, rest := range *u {
		for size(rest.offsets) > 0 {
			for i < n && rangeAt(i).End <= rest.First {
				i++
			}
			part := rest
			if i < n {
				if o := rangeAt(i); o.First > part.First {
					part.End = min(part.End, o.First)
				} else {
					part.End = min(part.End, o.End)
					change(i, &part)
				}
			}
			rest.First = part.End
			next.add(part)
		}
	}
	*u = next
}

func (u *undone) add(s stretch) {
	if n := len(*u); n > 0 && (*u)[n-1].End == s.First && (*u)[n-1].state == s.state {
		(*u)[n-1].End = s.End
	} else if s.count != sharestate.Done {
		*u = append(*u, s)
	}
}

func (u *undone) editRuns(runs []sharestate.Run, change func(i int, part *stretch)) {
	u.edit(len(runs), func(i int) offsets { return offsets{First: runs[i].First, End: runs[i].End} }, change)
}

// commit applies delivery counts that the Raft group has committed.
func (u *undone) commit(runs []sharestate.Run) {
	u.editRuns(runs, func(i int, part *stretch) {
		part.count = runs[i].Count
		part.writing = false
	})
}

// dropBelow forgets the available offsets below the start offset. A member may still acknowledge what it has acquired.
func (u *undone) dropBelow(start int64) {
	if (*u)[0].First >= start {
		return
	}
	for i := range *u {
		if s := &(*u)[i]; s.available() {
			s.First = max(s.First, start)
		}
	}
	*u = slices.DeleteFunc(*u, func(s stretch) bool { return size(s.offsets) <= 0 })
}

// addRun appends offsets to runs that are in order.
func addRun(runs []sharestate.Run, o offsets, count int16) []sharestate.Run {
	if n := len(runs); n > 0 && runs[n-1].End == o.First && runs[n-1].Count == count {
		runs[n-1].End = o.End
		return runs
	}
	return append(runs, sharestate.Run{First: o.First, End: o.End, Count: count})
}
