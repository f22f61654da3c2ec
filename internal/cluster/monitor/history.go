package monitor

import (
	"slices"
	"time"
)

// historySpans is how many spans a history has at most, however many samples it gets.
const historySpans = 40

// history keeps the minimum and maximum of a sampled duration over time. The zero value is empty.
type history struct {
	spans []span // oldest first
	first time.Time
	last  time.Time
}

type span struct {
	begin, end  time.Time
	least, most time.Duration
}

// note adds a sample, and drops those older than keep.
func (h *history) note(now time.Time, d, keep time.Duration) {
	if h.first.IsZero() {
		h.first = now
	}
	h.last = now
	h.spans = slices.DeleteFunc(h.spans, func(s span) bool { return now.Sub(s.end) > keep })

	if n := len(h.spans); n > 0 && now.Sub(h.spans[n-1].begin) < keep/historySpans {
		s := &h.spans[n-1]
		s.end = now
		s.least = min(s.least, d)
		s.most = max(s.most, d)
		return
	}
	h.spans = append(h.spans, span{now, now, d, d})
}

// covers reports whether the samples began that long ago.
func (h *history) covers(now time.Time, age time.Duration) bool {
	return !h.first.IsZero() && now.Sub(h.first) >= age
}

// within returns the bounds of the samples up to that age, zeros if there is none.
func (h *history) within(now time.Time, age time.Duration) (least, most time.Duration) {
	i := slices.IndexFunc(h.spans, func(s span) bool { return now.Sub(s.end) <= age })
	if i < 0 {
		return 0, 0
	}

	least = h.spans[i].least
	for _, s := range h.spans[i:] {
		least = min(least, s.least)
		most = max(most, s.most)
	}
	return least, most
}
