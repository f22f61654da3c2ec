package monitor

import (
	"math"
	"slices"
	"time"

	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/progress"
)

const (
	// A catch-up's rate is that of the last catchUpWindow. It is not known before catchUpKnown.
	catchUpWindow = 30 * time.Second
	catchUpKnown  = 2 * time.Second
)

// catchUpPace estimates when a replica will be complete, from how fast its lag shrinks. So it allows for what producers write
// meanwhile, and for entries that have not reached the node yet. announceLoop owns it.
type catchUpPace struct{ samples []lagSample }

type lagSample struct {
	at      time.Time
	entries uint64
}

// lagSum adds up the partitions' lag in entries, because the slowest alone shows no progress until its turn comes. It is 0 if
// the broker has the entries up to due. It is also 0 during a copy, whose time entries do not tell.
func lagSum(st *apply.GroupStatus, applied, due uint64) uint64 {
	copying := func(p apply.PartitionStatus) bool { return apply.State(p.State) == apply.StateCopying }
	if st.BrokerApplied >= due || slices.ContainsFunc(st.Offline, copying) {
		return 0
	}
	return st.LagSum + uint64(max(st.Partitions, 1))*(due-min(due, applied))
}

// secondsLeft notes a lagSum. It returns 0 unless the broker is behind and gains.
func (p *catchUpPace) secondsLeft(now time.Time, lag uint64) float64 {
	if lag == 0 {
		p.samples = nil
		return 0
	}

	// The rate counts from the highest lag: before that, the broker was down or lost ground.
	for len(p.samples) > 0 && (p.samples[0].entries <= lag || now.Sub(p.samples[0].at) > catchUpWindow) {
		p.samples = p.samples[1:]
	}
	if n := len(p.samples); n == 0 || now.Sub(p.samples[n-1].at) >= time.Second {
		p.samples = append(p.samples, lagSample{now, lag})
	}

	first := p.samples[0]
	if now.Sub(first.at) < catchUpKnown {
		return 0
	}

	left, _ := progress.Left(now.Sub(first.at), float64(first.entries-lag), float64(lag))
	return math.Ceil(left.Seconds())
}

// TimeLeft returns CatchUpSeconds as the end of a sentence, empty if it is not known.
func (r LagReport) TimeLeft() string {
	if r.CatchUpSeconds <= 0 {
		return ""
	}
	return ", " + progress.TimeLeft(r.CatchUpSeconds)
}
