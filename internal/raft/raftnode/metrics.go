package raftnode

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics exports the values of each Raft group that are not part of the node's status.
type metrics struct {
	n *Node

	heartbeat, changes, leaderless, last *prometheus.Desc
	merged, parts, repeats               *prometheus.Desc
}

func newQueued() prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Namespace: "lockstep", Name: "produce_queue_seconds",
		Help:    "Histogram of the time that a batch waits on the leader to become part of a Raft entry.",
		Buckets: []float64{.0005, .001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10}})
}

// Metrics returns the collector of this node's Raft groups. Any goroutine.
func (n *Node) Metrics() prometheus.Collector {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("lockstep_raft_"+name, help, []string{"group"}, nil)
	}
	return &metrics{n: n,
		heartbeat:  desc("heartbeat_age_seconds", "Time since this node heard from the Raft group's leader, 0 if it leads itself, -1 if it never did."),
		changes:    desc("leader_changes_total", "Changes of the Raft group's leader that this node saw."),
		leaderless: desc("leaderless_seconds_total", "Time that the Raft group had no leader, counted when this node learns of the next leader."),
		last:       desc("last_index", "Last index in this node's Raft log."),
		merged:     desc("merged_batches_total", "Batches that leaders merged from producers' batches, counted when this node applies them."),
		parts:      desc("merged_parts_total", "Producers' batches that leaders merged into larger batches."),
		repeats:    desc("merged_repeats_total", "Producers' batches that were removed from a merged batch because they were duplicates."),
	}
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.heartbeat, m.changes, m.leaderless, m.last, m.merged, m.parts, m.repeats} {
		ch <- d
	}
	m.n.queued.Describe(ch)
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	m.n.queued.Collect(ch)
	for _, g := range m.n.Groups() {
		id := strconv.FormatUint(uint64(g.ID), 10)
		send := func(d *prometheus.Desc, kind prometheus.ValueType, v float64) {
			ch <- prometheus.MustNewConstMetric(d, kind, v, id)
		}
		send(m.changes, prometheus.CounterValue, float64(g.counts.changes.Load()))
		send(m.leaderless, prometheus.CounterValue, time.Duration(g.counts.leaderless.Load()).Seconds())
		send(m.merged, prometheus.CounterValue, float64(g.machine.merged.batches.Load()))
		send(m.parts, prometheus.CounterValue, float64(g.machine.merged.parts.Load()))
		send(m.repeats, prometheus.CounterValue, float64(g.machine.merged.repeats.Load()))
		r := g.Raft()
		if r == nil {
			continue
		}
		age := -1.0
		if g.Leading.Get() != nil {
			age = 0
		} else if t := r.LastContact(); !t.IsZero() {
			age = time.Since(t).Seconds()
		}
		send(m.heartbeat, prometheus.GaugeValue, age)
		send(m.last, prometheus.GaugeValue, float64(r.LastIndex()))
	}
}
