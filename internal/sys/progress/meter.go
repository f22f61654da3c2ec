package progress

import "time"

// Sample is the value of a quantity at some time.
type Sample struct {
	At    time.Time
	Value int64
}

// Samples is the recent history of a quantity, oldest first.
type Samples []Sample

// Add appends a sample, unless the newest one is younger than every.
func (s *Samples) Add(now time.Time, value int64, every time.Duration) {
	if n := len(*s); n == 0 || now.Sub((*s)[n-1].At) >= every {
		*s = append(*s, Sample{now, value})
	}
}

// Expire drops the samples that are older than maxAge.
func (s *Samples) Expire(now time.Time, maxAge time.Duration) {
	for len(*s) > 0 && now.Sub((*s)[0].At) > maxAge {
		*s = (*s)[1:]
	}
}

// meterWindow is the period that a Meter covers.
const meterWindow = 10 * time.Second

// Meter measures the rate of some work over the last 10 s. The zero value is ready. Its owner serialises the calls.
type Meter struct {
	total   int64
	samples Samples // of total
	began   time.Time
}

// Add counts work that is done. After a pause that is longer than the window, the measurement begins again.
func (m *Meter) Add(now time.Time, n int64) {
	m.samples.Expire(now, meterWindow)
	if len(m.samples) == 0 {
		m.began = now
	}

	m.samples.Add(now, m.total, meterWindow/100)
	m.total += n
}

// PerSecond returns the rate. The first work counts for at least a second, so that it does not look infinitely fast.
func (m *Meter) PerSecond(now time.Time) float64 {
	m.samples.Expire(now, meterWindow)
	if len(m.samples) == 0 {
		return 0
	}

	span := min(max(now.Sub(m.began), time.Second), meterWindow)
	return float64(m.total-m.samples[0].Value) / span.Seconds()
}
