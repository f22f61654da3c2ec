package divergence

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

// Findings reports the Raft groups whose state has diverged on this node, or differs from another voter's.
func (c *Checker) Findings() (all []finding.Finding) {
	for _, g := range c.groups {
		if f, found := c.findingOf(g); found {
			all = append(all, f)
		}
	}
	return all
}

// Undisputed reports whether a majority has confirmed this node's state of each Raft group that it holds, and no voter differs.
func (c *Checker) Undisputed() bool {
	return !slices.ContainsFunc(c.groups, func(g *group) bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return c.holds(g) && (!g.verdict.confirms(0) || len(g.differing) > 0 || g.Divergence() != nil)
	})
}

func (c *Checker) findingOf(g *group) (f finding.Finding, found bool) {
	g.mu.Lock()
	v, differing, failure := g.verdict, slices.Sorted(maps.Keys(g.differing)), g.failure
	g.mu.Unlock()
	d := g.Divergence()
	if d == nil && len(differing) == 0 || !c.holds(g) {
		return f, false
	}

	if d == nil {
		return finding.New(finding.Diverged, "its state of Raft group %d differs from that of %s", g.ID, status.NodeList(differing)), true
	}

	what := fmt.Sprintf("it serves nothing of Raft group %d, because %s", g.ID, d.Reason)
	switch {
	case failure != nil:
		return finding.New(finding.Diverged, "%s, and it cannot repair its state yet: %v", what, failure), true
	case len(v.against) == 0 && len(differing) > 0 && !v.confirms(d.Index):
		return finding.New(finding.Diverged, "%s, and no majority decides between its state and that of %s", what, status.NodeList(differing)), true
	}
	return finding.New(finding.Diverged, "%s", what).
		WithNext("keep every disk, and keep a majority of the other voters running on this release: the node takes their state, and saves the records that only it has"), true
}

var (
	divergedMetric = prometheus.NewDesc("lockstep_state_diverged",
		"1 while this node's state of the Raft group has diverged, or differs from another voter's.", []string{"group"}, nil)
	divergencesMetric = prometheus.NewDesc("lockstep_state_divergences_total",
		"Times that this node has suspended the Raft group because its state had diverged.", []string{"group"}, nil)
)

// Describe implements prometheus.Collector.
func (c *Checker) Describe(out chan<- *prometheus.Desc) {
	out <- divergedMetric
	out <- divergencesMetric
}

// Collect implements prometheus.Collector.
func (c *Checker) Collect(out chan<- prometheus.Metric) {
	for _, g := range c.groups {
		label, diverged := strconv.Itoa(int(g.ID)), 0.0
		if _, found := c.findingOf(g); found {
			diverged = 1
		}
		out <- prometheus.MustNewConstMetric(divergedMetric, prometheus.GaugeValue, diverged, label)
		out <- prometheus.MustNewConstMetric(divergencesMetric, prometheus.CounterValue, float64(g.Divergences()), label)
	}
}
