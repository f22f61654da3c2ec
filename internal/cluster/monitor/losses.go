package monitor

import (
	"slices"
	"time"
)

// A node that restarts forgets its own failures. Every node therefore counts and announces the leadership losses of all nodes, and
// the longest backoff that any running node announces applies.

// LossReport says how often a node has recently lost leadership through a failure; see fitness.Losses.
type LossReport struct {
	Count int `json:"count"` // how often the node has lost leadership
	// BackoffSeconds is the time until the node may be given leadership again.
	BackoffSeconds float64 `json:"backoff_seconds"`
}

// KeepsFailing reports whether the node is backing off after more than one loss.
func (r LossReport) KeepsFailing() bool { return r.Count > 1 && r.BackoffSeconds > 0 }

// Backoff returns BackoffSeconds for a message.
func (r LossReport) Backoff() time.Duration {
	return max(seconds(r.BackoffSeconds).Round(time.Second), time.Second)
}

// LossesOf returns the highest count and the longest backoff that any node announces for a node.
func LossesOf(id int32, announced map[int32]*Announcement) (worst LossReport) {
	for _, a := range announced {
		if a == nil {
			continue
		}
		r := a.Losses[id]
		worst = LossReport{max(worst.Count, r.Count), max(worst.BackoffSeconds, r.BackoffSeconds)}
	}
	return worst
}

// addLosses adds the losses that this node has counted to a, its own announcement. announced must include a.
func (m *Monitor) addLosses(a *Announcement, announced map[int32]*Announcement) {
	now := time.Now()
	m.countLosses(now)

	a.Losses = make(map[int32]LossReport)
	for id, l := range m.own.losses {
		if count := l.Count(now); count > 0 {
			a.Losses[id] = LossReport{count, l.Backoff(now).Seconds()}
		}
	}

	if LossesOf(a.Node, announced).BackoffSeconds > 0 {
		for g := range a.Groups {
			a.Groups[g].Pace.BackingOff = true
		}
	}
}

// countLosses counts the unplanned leader changes. It may read a change twice, because fitness.Losses ignores repeats.
func (m *Monitor) countLosses(now time.Time) {
	for _, change := range slices.Backward(m.node.LeaderChanges()) {
		if !change.Unplanned {
			continue
		}

		// Date the loss from the failure, not from the election, so that all groups of a dead node count as one loss.
		old := m.own.losses[change.From]
		next := old.Add(change.At.Add(-change.Gap), m.cfg.RebalanceDelay)
		m.own.losses[change.From] = next

		if r := (LossReport{next.Count(now), next.Backoff(now).Seconds()}); next != old && r.KeepsFailing() {
			m.log.Warn("a node keeps losing leadership, and will not be given leadership for a while", "node", change.From, "losses", r.Count,
				"for", r.Backoff().String(), "why", change.Why)
		}
	}
}
