package monitor

import (
	"slices"
	"time"

	"lockstep/internal/cluster/announce"
)

// A node that restarts forgets its own failures. Every node therefore counts and announces the leadership losses of all nodes, and
// the longest backoff that any running node announces applies.

// addLosses adds the losses that this node has counted to a, its own announcement. announced must include a.
func (m *Monitor) addLosses(a *announce.Announcement, announced map[int32]*announce.Announcement) {
	now := time.Now()
	m.countLosses(now)

	a.Losses = make(map[int32]announce.LossReport)
	for id, l := range m.own.losses {
		if count := l.Count(now); count > 0 {
			a.Losses[id] = announce.LossReport{Count: count, BackoffSeconds: l.Backoff(now).Seconds()}
		}
	}

	if announce.LossesOf(a.Node, announced).BackoffSeconds > 0 {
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

		r := announce.LossReport{Count: next.Count(now), BackoffSeconds: next.Backoff(now).Seconds()}
		if next != old && r.KeepsFailing() {
			m.log.Warn("a node keeps losing leadership, and will not be given leadership for a while", "node", change.From, "losses", r.Count,
				"for", r.Backoff().String(), "why", change.Why)
		}
	}
}
