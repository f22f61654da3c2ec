package lasthour

import (
	"cmp"
	"slices"
	"time"
)

const (
	maxSamples = int(time.Hour / Interval)
	maxChanges = 1000
)

// Hour is one node's history, oldest first. Its times count from that node's start on the monotonic clock, so the entries that the
// node has fetched from its peers have negative times.
type Hour struct {
	Now     time.Duration `json:"now_ns"`
	Samples []Sample      `json:"samples"`
	Changes []Change      `json:"changes"`
}

// Sample sums the requests that the nodes finished between From and To. An interval without data has no sample.
type Sample struct {
	From time.Duration `json:"from_ns"`
	To   time.Duration `json:"to_ns"`
	// Traffic is per second.
	Traffic
	// Median and P99 are the latency of Produce requests in seconds, 0 if there was none.
	Median float64 `json:"median,omitempty"`
	P99    float64 `json:"p99,omitempty"`
	// Missing are the nodes whose share is not known.
	Missing []int32 `json:"missing,omitempty"`
}

// Traffic is what clients sent and received.
type Traffic struct {
	BytesIn  float64 `json:"bytes_in,omitempty"`  // of Produce requests, also of those that failed
	BytesOut float64 `json:"bytes_out,omitempty"` // of responses to Fetch and ShareFetch
	Produces float64 `json:"produces,omitempty"`
	Failed   float64 `json:"failed,omitempty"` // those of Produces that got an error, or whose connection was closed
}

// Change is the election of a Raft group's leader.
type Change struct {
	At    time.Duration `json:"at_ns"`
	Group uint32        `json:"group"`
	Term  uint64        `json:"term"`
	From  int32         `json:"from"`
	To    int32         `json:"to"`
	Why   string        `json:"why"`
}

func (h *Hour) addChange(c Change) {
	same := func(known Change) bool { return known.Group == c.Group && known.Term == c.Term }
	if !slices.ContainsFunc(h.Changes, same) {
		h.Changes = append(h.Changes, c)
	}
}

// prepend adds a peer's leader changes, and its samples from before the first of h.
func (h *Hour) prepend(theirs Hour, now time.Duration) {
	shift := now - theirs.Now
	first := now
	if len(h.Samples) > 0 {
		first = h.Samples[0].From
	}

	var older []Sample
	for _, s := range slices.Backward(theirs.Samples) {
		s.From += shift
		s.To = min(s.To+shift, first) // the nodes do not poll in step
		if s.From < s.To {
			older = append(older, s)
			first = s.From
		}
	}
	slices.Reverse(older)
	h.Samples = append(older, h.Samples...)

	for _, c := range newest(theirs.Changes, maxChanges) {
		c.At = min(c.At+shift, now)
		h.addChange(c)
	}
	h.trim(now)
}

// trim forgets what is older than an hour, and sorts the changes.
func (h *Hour) trim(now time.Duration) {
	begin := now - time.Hour
	h.Samples = slices.DeleteFunc(h.Samples, func(s Sample) bool { return s.To <= begin })
	h.Samples = newest(h.Samples, maxSamples)

	h.Changes = slices.DeleteFunc(h.Changes, func(c Change) bool { return c.At <= begin })
	slices.SortStableFunc(h.Changes, func(a, b Change) int { return cmp.Compare(a.At, b.At) })
	h.Changes = newest(h.Changes, maxChanges)
}

func newest[T any](all []T, limit int) []T { return all[max(0, len(all)-limit):] }
