package throttle

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/internal/sys/watch"
)

const (
	// step is how often the latency is judged and the rate is set.
	step = 500 * time.Millisecond

	// LeastRate is the minimum rate of a copy, in addition to what the clients write. Latency rises for many reasons, and a copy
	// that slowed down for all of them would leave the cluster with one replica less for days. The minimum is about half of a
	// gigabit link or of a small cloud volume, so the other half stays free for the clients.
	LeastRate = 64 << 20

	// SharedRate replaces LeastRate while another node copies too, because both may read from one broker, as in the migration
	// from one broker to three.
	SharedRate = LeastRate / 2

	// openRate makes nothing wait. Unlike no limit, it still says that there are clients.
	openRate = 1 << 36

	// With these the rate stays level if one step in four is slow.
	up   = 1.125
	down = 0.7
)

// Report is what a node announces.
type Report struct {
	// Clients is true if the node has responded to producers in the last seconds.
	Clients bool `json:"clients,omitempty"`
	// Slow is true if Produce latency is above its baseline, or if there is no baseline yet.
	Slow bool `json:"slow,omitempty"`
	// Written is the producers' load per second.
	//
	// The unit is that of Cost.
	Written int64 `json:"written,omitempty"`
	// Healing is true if the node copies faster than the lowest rate, so that baselines are not updated.
	//
	// The lowest rate is LeastRate.
	Healing bool `json:"healing,omitempty"`
	// Holds is true if the throttle has made the node's copies wait.
	Holds bool `json:"holds,omitempty"`
}

// Throttle sets one node's healing rate. Any goroutine may use it.
type Throttle struct {
	// Reads and Writes both have the rate. The first spares the peers, the second the local broker.
	Reads, Writes *Gate

	// Awaited reports whether producers wait for a copy to this node. Slowing it would not help them. It is set before Run; nil: never.
	Awaited func() bool

	latency latency
	rate    atomic.Int64 // Cost in a second; 0: no limit

	mu     sync.Mutex // guards what follows
	report Report
}

// New returns a Throttle that starts at a cautious rate.
func New() *Throttle {
	t := new(Throttle)
	t.rate.Store(SharedRate)
	t.Reads = newGate(&t.rate)
	t.Writes = newGate(&t.rate)
	return t
}

// Acknowledged notes that producers got their responses for one batch of the log, and how long they waited.
func (t *Throttle) Acknowledged(waited time.Duration, responses int, cost int64) {
	t.latency.observe(waited, responses, cost)
}

// Report returns what the node announces.
func (t *Throttle) Report() Report {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.report
}

// Run sets the rate until ctx ends. others returns the reports of the other nodes with a broker.
// waiting reports whether a producer waits for its response.
func (t *Throttle) Run(ctx context.Context, others func() []*Report, waiting func() bool) {
	for range watch.Each(ctx, time.Tick(step)) {
		t.step(others(), waiting())
	}
}

func (t *Throttle) step(others []*Report, waiting bool) {
	all := Report{Healing: t.Report().Healing}
	for _, r := range others {
		all.add(r)
	}
	own := t.latency.judge(!all.Healing, waiting)
	all.add(&own)

	read, readsHeld := t.Reads.passed()
	written, writesHeld := t.Writes.passed()
	used := max(read, written) * int64(time.Second/step)
	least := leastRate(others) + all.Written
	own.Holds = readsHeld || writesHeld
	rate := int64(0)
	if all.Clients {
		rate = max(least, nextRate(t.rate.Load(), used, own.Holds, all.Slow))
	}
	if rate > 0 && t.Awaited != nil && t.Awaited() {
		rate = max(rate, openRate)
	}
	t.rate.Store(rate)
	own.Healing = used > 0 && (rate == 0 || rate > least)

	t.mu.Lock()
	defer t.mu.Unlock()
	t.report = own
}

// leastRate returns this node's minimum rate, without what the clients write.
func leastRate(others []*Report) int64 {
	if slices.ContainsFunc(others, func(r *Report) bool { return r.Holds || r.Healing }) {
		return SharedRate
	}
	return LeastRate
}

// maxWritten bounds what one report adds to the rate, so that a bad report cannot overflow it.
const maxWritten = 1 << 40

func (r *Report) add(o *Report) {
	r.Clients = r.Clients || o.Clients
	r.Slow = r.Slow || o.Slow
	r.Healing = r.Healing || o.Healing
	r.Written += min(max(o.Written, 0), maxWritten)
}

// nextRate backs off from the measured throughput, because lowering a limit far above it would take many steps to act.
func nextRate(rate, used int64, held, slow bool) int64 {
	if rate == 0 || rate >= openRate {
		rate = used
	}
	switch {
	case slow:
		return int64(down * float64(min(rate, used)))
	case held:
		return int64(up * float64(rate))
	case used == 0: // the next healing begins gently
		return int64(down * float64(rate))
	}
	return rate
}
