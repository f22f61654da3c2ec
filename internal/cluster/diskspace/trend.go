package diskspace

import (
	"time"

	"lockstep/internal/sys/progress"
)

const (
	sampleEvery = time.Minute
	trendOver   = time.Hour
	// leastTrend is the minimum history, so that a burst or a new cluster's growing Raft logs do not look like a trend.
	leastTrend = 15 * time.Minute
)

// trend remembers the last hour's free space.
type trend struct{ samples progress.Samples }

// shrinkRate records a sample, and returns the rate at which free space shrinks, in bytes per second.
func (t *trend) shrinkRate(now time.Time, free int64) float64 {
	t.samples.Add(now, free, sampleEvery)
	t.samples.Expire(now, trendOver)

	span := now.Sub(t.samples[0].At)
	if span < leastTrend {
		return 0
	}
	// Retention frees whole segments, so the space is a sawtooth. Its lowest points show the trend.
	half := len(t.samples) / 2
	return max(0, float64(lowest(t.samples[:half])-min(free, lowest(t.samples[half:])))/(span.Seconds()/2))
}

func lowest(samples progress.Samples) int64 {
	least := int64(1 << 62)
	for _, s := range samples {
		least = min(least, s.Value)
	}
	return least
}
