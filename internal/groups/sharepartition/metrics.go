package sharepartition

import (
	"github.com/prometheus/client_golang/prometheus"

	"lockstep/proxy"
)

var (
	descSessions = prometheus.NewDesc("lockstep_share_sessions", "Share sessions on this node.", nil, nil)
	descLag      = prometheus.NewDesc("lockstep_share_lag",
		"Offsets that may still be delivered to a share group, in the partitions that this node leads. Sum over the nodes.",
		[]string{"share_group"}, nil)
	descLocks = prometheus.NewDesc("lockstep_share_locks",
		"Records that members of a share group hold on this node.", []string{"share_group"}, nil)
	descStuck = prometheus.NewDesc("lockstep_share_dead_letters_stuck",
		"Dead letters that wait in this node's partitions where none could be written for 30 s. Sum over the nodes.", []string{"share_group"}, nil)
)

type metrics struct {
	delivered, expired prometheus.Counter
	acknowledged       [proxy.AckRenew + 1]prometheus.Counter
	atLimit, deleted   prometheus.Counter
	stateWrite         prometheus.Histogram
	all                []prometheus.Collector
}

func newMetrics() (m metrics) {
	counters := func(name, help string, labels ...string) *prometheus.CounterVec {
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
		m.all = append(m.all, v)
		return v
	}
	m.delivered = counters("lockstep_share_delivered_records_total", "Records that were delivered to members of share groups.").WithLabelValues()
	m.expired = counters("lockstep_share_expired_locks_total", "Records whose lock expired.").WithLabelValues()
	acks := counters("lockstep_share_acknowledged_records_total",
		"Records with a confirmed acknowledgement, by type: accept, release, reject, renew or gap.", "type")
	for i, name := range []string{"gap", "accept", "release", "reject", "renew"} {
		m.acknowledged[i] = acks.WithLabelValues(name)
	}
	dropped := counters("lockstep_share_dropped_records_total",
		"Records that no member accepted or rejected, and that are not delivered again. The reason is `delivery_limit` or `deleted`.", "reason")
	m.atLimit = dropped.WithLabelValues("delivery_limit")
	m.deleted = dropped.WithLabelValues("deleted")
	m.stateWrite = prometheus.NewHistogram(prometheus.HistogramOpts{Name: "lockstep_share_settle_seconds",
		Help: "Histogram of the time from an acknowledgement or a release to its commit.", Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14)})
	m.all = append(m.all, m.stateWrite)
	return m
}

func (m *metrics) noteAcknowledged(acks []proxy.Acknowledgement) {
	for _, a := range acks {
		m.acknowledged[a.Type].Add(float64(size(a.Offsets)))
	}
}

// Describe implements prometheus.Collector.
func (m *Manager) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descSessions, descLag, descLocks, descStuck} {
		ch <- d
	}
	for _, c := range m.metrics.all {
		c.Describe(ch)
	}
}

// Collect implements prometheus.Collector.
func (m *Manager) Collect(ch chan<- prometheus.Metric) {
	m.mu.Lock()
	sessions := m.sessions
	m.mu.Unlock()
	ch <- prometheus.MustNewConstMetric(descSessions, prometheus.GaugeValue, float64(sessions))
	for _, g := range m.report.Get().groups {
		ch <- prometheus.MustNewConstMetric(descLag, prometheus.GaugeValue, float64(g.Lag), g.Name)
		ch <- prometheus.MustNewConstMetric(descLocks, prometheus.GaugeValue, float64(g.Locks), g.Name)
	}
	for group, letters := range m.report.Get().stuckLetters {
		ch <- prometheus.MustNewConstMetric(descStuck, prometheus.GaugeValue, float64(letters), group)
	}
	for _, c := range m.metrics.all {
		c.Collect(ch)
	}
}
