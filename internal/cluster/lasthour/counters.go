package lasthour

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// counters are the totals of one process.
type counters struct {
	Started int64         `json:"started"` // tells a node's processes apart
	Uptime  time.Duration `json:"uptime_ns"`
	Traffic
	Latency histogram `json:"latency,omitempty"`
}

// histogram counts Produce requests by the upper bound of their bucket. The last bucket also has all slower ones.
type histogram map[time.Duration]uint64

// ownCounters reads the metrics that the node keeps anyway.
func (r *Recorder) ownCounters() (*counters, error) {
	families, err := r.metrics.Gather()
	if err != nil {
		return nil, fmt.Errorf("read the metrics of requests: %w", err)
	}

	c := &counters{Started: r.started.UnixNano(), Uptime: time.Since(r.started)}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			value := m.GetCounter().GetValue()

			switch family.GetName() + " " + label(m.GetLabel(), "api") {
			case "lockstep_request_bytes_total Produce":
				c.BytesIn += value
			case "lockstep_response_bytes_total Fetch", "lockstep_response_bytes_total ShareFetch":
				c.BytesOut += value
			case "lockstep_requests_total Produce":
				c.Produces += value
				if label(m.GetLabel(), "error") != "NONE" {
					c.Failed += value
				}
			case "lockstep_request_seconds Produce":
				c.Latency = newHistogram(m.GetHistogram().GetBucket(), m.GetHistogram().GetSampleCount())
			}
		}
	}
	return c, nil
}

type labelPair interface {
	GetName() string
	GetValue() string
}

func label[L labelPair](labels []L, name string) string {
	for _, l := range labels {
		if l.GetName() == name {
			return l.GetValue()
		}
	}
	return ""
}

type bucket interface {
	GetUpperBound() float64
	GetCumulativeCount() uint64
}

func newHistogram[B bucket](buckets []B, total uint64) histogram {
	h := make(histogram)
	var bound time.Duration
	var below uint64
	for _, b := range buckets {
		bound = time.Duration(b.GetUpperBound() * float64(time.Second))
		h[bound] = b.GetCumulativeCount() - below
		below = b.GetCumulativeCount()
	}

	h[bound] += total - below
	return h
}

// quantile returns seconds. It interpolates within a bucket, as Prometheus' histogram_quantile does.
func (h histogram) quantile(q float64) float64 {
	var total float64
	for _, n := range h {
		total += float64(n)
	}

	rank := q * total
	var lower float64
	for _, bound := range slices.Sorted(maps.Keys(h)) {
		n := float64(h[bound])
		if n > 0 && rank <= n {
			return lower + (bound.Seconds()-lower)*rank/n
		}
		rank -= n
		lower = bound.Seconds()
	}
	return 0
}

// between sums what the nodes did between two polls. A node counts only if the same process responded to both.
func between(nodes []int32, before, after map[int32]*counters) Sample {
	var s Sample
	latency := make(histogram)
	for _, id := range nodes {
		a := before[id]
		b := after[id]
		if a == nil || b == nil || a.Started != b.Started || b.Uptime <= a.Uptime {
			s.Missing = append(s.Missing, id)
			continue
		}

		// Use the node's own uptime, so that a delayed response does not look like a peak.
		seconds := (b.Uptime - a.Uptime).Seconds()
		s.BytesIn += (b.BytesIn - a.BytesIn) / seconds
		s.BytesOut += (b.BytesOut - a.BytesOut) / seconds
		s.Produces += (b.Produces - a.Produces) / seconds
		s.Failed += (b.Failed - a.Failed) / seconds

		for bound, n := range b.Latency {
			latency[bound] += n - min(n, a.Latency[bound])
		}
	}

	s.Median = latency.quantile(0.5)
	s.P99 = latency.quantile(0.99)
	return s
}
