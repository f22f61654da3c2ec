package throttle

import (
	"math"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// A node has clients for so many steps after its last answer.
	clientSteps = 6
	// What is usual rests on the newest usualSteps steps with clients and without healing, and on at
	// least leastSteps.
	usualSteps, leastSteps = 60, 4
	// A rise below this is nothing that a client notices.
	leastRise = 2 * time.Millisecond

	bucketsPerDoubling = 8
	buckets            = 26 * bucketsPerDoubling // of microseconds: up to a minute
)

// latency judges how long a node's producers wait. Any goroutine may call observe, and one judge.
type latency struct {
	counts  [buckets]atomic.Int64
	written atomic.Int64

	usual   []time.Duration // the p99 of steps, oldest first
	clients int             // steps until the node has none
}

func (l *latency) observe(waited time.Duration, answers int, cost int64) {
	bucket := int(bucketsPerDoubling * math.Log2(float64(max(waited.Microseconds(), 1))))
	l.counts[min(bucket, buckets-1)].Add(int64(answers))
	l.written.Add(cost)
}

// judge ends a step. calm says that no node has healed above the least rate. Learning at that rate is
// how a load that came during a long copy becomes usual.
func (l *latency) judge(calm bool) Report {
	p99, answered := l.takeP99()
	if !answered {
		l.clients = max(l.clients-1, 0)
		return Report{Clients: l.clients > 0}
	}
	l.clients = clientSteps
	r := Report{Clients: true, Slow: p99 > l.limit(), Written: l.written.Swap(0) * int64(time.Second/step)}
	if calm {
		l.usual = append(l.usual[max(0, len(l.usual)+1-usualSteps):], p99)
	}
	return r
}

// limit is twice the median, so that an election before the copy does not count. If the latency varies
// more than that by itself, the limit is what nine steps in ten keep.
func (l *latency) limit() time.Duration {
	if len(l.usual) < leastSteps {
		return 0
	}
	sorted := slices.Sorted(slices.Values(l.usual))
	median := sorted[len(sorted)/2]
	return max(2*median, median+leastRise, sorted[(len(sorted)-1)*9/10])
}

// takeP99 empties the buckets.
func (l *latency) takeP99() (p99 time.Duration, answered bool) {
	var counts [buckets]int64
	var all int64
	for i := range counts {
		counts[i] = l.counts[i].Swap(0)
		all += counts[i]
	}
	for i, above := buckets-1, all/100; i >= 0; i-- {
		if above -= counts[i]; above < 0 {
			return time.Duration(math.Exp2(float64(i+1)/bucketsPerDoubling) * float64(time.Microsecond)), true
		}
	}
	return 0, false
}
