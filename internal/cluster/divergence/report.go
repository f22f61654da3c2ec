package divergence

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/fsm"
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

// AbsentCatalogVoters returns the catalog's voters that have missed the latest comparisons, if this node leads the catalog. A voter
// whose catalog differed from this node's when it last responded is not among them, because its objection stands.
func (c *Checker) AbsentCatalogVoters() (absent []int32) {
	g := c.groups[fsm.CatalogGroup]
	g.mu.Lock()
	defer g.mu.Unlock()

	for id, missed := range g.missed {
		if missed >= absentAfter && g.differing[id] == 0 {
			absent = append(absent, id)
		}
	}
	return absent
}

func (c *Checker) findingOf(g *group) (f finding.Finding, found bool) {
	g.mu.Lock()
	v := g.verdict
	differing := slices.Sorted(maps.Keys(g.differing))
	failure := g.failure
	copies := g.copies
	undecided := g.undecided
	g.mu.Unlock()
	d := g.Divergence()
	if d == nil && len(differing) == 0 || !c.holds(g) {
		return f, false
	}

	if d == nil {
		return dispute(fmt.Sprintf("its state of Raft group %d differs from that of %s", g.ID, status.NodeList(differing)), copies, undecided), true
	}

	what := fmt.Sprintf("it serves nothing of Raft group %d, because %s", g.ID, d.Reason)
	switch {
	case failure != nil:
		return finding.New(finding.Diverged, "%s, and it cannot repair its state yet: %v", what, failure), true
	case len(v.against) == 0 && len(differing) > 0 && !v.confirms(d.Index):
		return dispute(what+", and no majority decides between its state and that of "+status.NodeList(differing), copies, undecided), true
	}
	return finding.New(finding.Diverged, "%s", what).
		WithNext("keep every disk, and keep a majority of the other voters running on this release: the node takes their state, and saves the records that only it has"), true
}

// dispute returns the finding of states that differ. It names the copies, because an operator would otherwise take a wrong node and
// its copy for a majority.
func dispute(what string, copies []int32, undecided bool) finding.Finding {
	f := finding.New(finding.Diverged, "%s", what)
	if len(copies) > 0 {
		f.What += ", and the comparison does not count " + status.NodeList(copies) + ", whose state began as a copy of another node's snapshot"
	}
	if !undecided {
		return f
	}
	return f.WithNext("keep every disk; all voters have responded and no majority decides, so you must choose which node is right, " +
		"and make the nodes that differ take its state").
		WithPage("docs/operating/quarantine.md#if-no-majority-agrees")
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
		label := strconv.Itoa(int(g.ID))
		diverged := 0.0
		if _, found := c.findingOf(g); found {
			diverged = 1
		}
		out <- prometheus.MustNewConstMetric(divergedMetric, prometheus.GaugeValue, diverged, label)
		out <- prometheus.MustNewConstMetric(divergencesMetric, prometheus.CounterValue, float64(g.Divergences()), label)
	}
}
