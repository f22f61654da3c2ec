package monitor

import (
	"math"
	"slices"
	"time"

	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/progress"
)

const (
	// The catch-up rate is measured over the last catchUpWindow. It is unknown until the samples span catchUpKnown.
	catchUpWindow = 30 * time.Second
	catchUpKnown  = 2 * time.Second
)

// catchUpPace estimates when a replica will be complete, from how fast its lag shrinks. The estimate therefore includes the records
// that producers write in the meantime, and entries that have not reached the node yet. announceLoop owns it.
type catchUpPace struct{ samples progress.Samples }

// lagSum adds up the lag of all partitions, in entries. The maximum would not do, because the slowest partition shows no progress
// until its turn comes. The sum is 0 if the broker has all entries up to due. It is also 0 during a copy, whose duration cannot be
// estimated from entries.
func lagSum(st *apply.GroupStatus, applied, due uint64) uint64 {
	copying := func(p apply.PartitionStatus) bool { return p.State == replicastate.Copying }
	if st.BrokerApplied >= due || slices.ContainsFunc(st.Offline, copying) {
		return 0
	}
	return st.LagSum + uint64(max(st.Partitions, 1))*(due-min(due, applied))
}

// secondsLeft records a lagSum, and returns the estimate. It returns 0 unless the broker is behind and its lag is shrinking.
func (p *catchUpPace) secondsLeft(now time.Time, lag uint64) float64 {
	if lag == 0 {
		p.samples = nil
		return 0
	}

	// Measure the rate from the highest lag. Before that point, the broker was down or was falling further behind.
	p.samples.Expire(now, catchUpWindow)
	for len(p.samples) > 0 && p.samples[0].Value <= int64(lag) {
		p.samples = p.samples[1:]
	}
	p.samples.Add(now, int64(lag), time.Second)

	first := p.samples[0]
	if now.Sub(first.At) < catchUpKnown {
		return 0
	}

	left, _ := progress.Left(now.Sub(first.At), float64(first.Value-int64(lag)), float64(lag))
	return math.Ceil(left.Seconds())
}
