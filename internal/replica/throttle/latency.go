package throttle

import (
	"math"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// A node counts as having clients for this many steps after its last Produce response.
	clientSteps = 6
	// The baseline latency comes from the newest usualSteps steps in which no copy or restore ran above the minimum rate. At least
	// leastSteps of them must have had responses.
	usualSteps  = 60
	leastSteps  = 4
	recentSteps = 20
	// Clients do not notice a smaller rise in latency.
	leastRise = 2 * time.Millisecond
	// With fewer responses in a step, only the p99 is judged.
	leastResponses = 20

	bucketsPerDoubling = 8
	buckets            = 26 * bucketsPerDoubling // of microseconds: up to a minute
)

// latency judges whether a node's Produce latency is above its baseline. Any goroutine may call observe; only one calls judge.
type latency struct {
	counts  [buckets]atomic.Int64
	written atomic.Int64

	usual   []waits // oldest first
	clients int     // steps left until the node counts as having no clients
}

// waits are the Produce latencies of one step (one measuring interval).
type waits struct {
	responses int64
	p50, p99  time.Duration
}

func (l *latency) observe(waited time.Duration, responses int, cost int64) {
	bucket := int(bucketsPerDoubling * math.Log2(float64(max(waited.Microseconds(), 1))))
	l.counts[min(bucket, buckets-1)].Add(int64(responses))
	l.written.Add(cost)
}

// judge ends a step, and returns its report. calm means that no node has copied faster than the minimum rate. Such steps count for
// the baseline, so that the baseline adapts to a load that began during a long copy. waiting means that a producer is still
// waiting for a response.
func (l *latency) judge(calm, waiting bool) Report {
	w := l.take()
	r := Report{Written: l.written.Swap(0) * int64(time.Second/step)}
	l.clients = max(l.clients-1, 0)
	if w.responses > 0 {
		l.clients = clientSteps
		r.Slow = l.isSlow(w)
	} else if waiting { // no response at all is the longest wait
		l.clients = clientSteps
		r.Slow = true
	}
	if calm { // also without responses, so that an earlier load is forgotten
		l.usual = append(l.usual[max(0, len(l.usual)+1-usualSteps):], w)
	}
	r.Clients = l.clients > 0
	return r
}

// isSlow compares a step with quantiles of the baseline steps, so that an outlier such as an election before the copy does not
// count. The p99 is noisy, so its limit is wide. The p50 is steadier, and is compared with the baseline's lower quartile. Neither
// counts as slow if the baseline often reached the same value.
func (l *latency) isSlow(w waits) bool {
	var p50s, p99s []time.Duration
	for _, u := range l.usual {
		if u.responses > 0 {
			p50s = append(p50s, u.p50)
			p99s = append(p99s, u.p99)
		}
	}
	n := len(p99s)
	if n < leastSteps {
		return true
	}
	recent := slices.Sorted(slices.Values(p50s[max(0, n-recentSteps):]))
	slices.Sort(p50s)
	slices.Sort(p99s)
	p50 := p50s[n/4]
	p99 := p99s[n/2]
	return w.p99 > max(2*p99, p99+leastRise, p99s[(n-1)*9/10]) ||
		w.responses >= leastResponses && w.p50 > max(p50*3/2, p50+leastRise, recent[(len(recent)-1)*4/5])
}

// take empties the buckets.
func (l *latency) take() (w waits) {
	var counts [buckets]int64
	for i := range counts {
		counts[i] = l.counts[i].Swap(0)
		w.responses += counts[i]
	}
	longest := func(butFor int64) time.Duration {
		i := buckets - 1
		for ; i > 0 && counts[i] <= butFor; i-- {
			butFor -= counts[i]
		}
		return time.Duration(math.Exp2(float64(i+1)/bucketsPerDoubling) * float64(time.Microsecond))
	}
	w.p50 = longest(w.responses / 2)
	w.p99 = longest(w.responses / 100)
	return w
}
