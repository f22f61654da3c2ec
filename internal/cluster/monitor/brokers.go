package monitor

import (
	"slices"

	"lockstep/internal/raft/raftnode"
)

// BrokerAPIs returns each broker's last known API versions. The proxy offers clients their intersection.
func (m *Monitor) BrokerAPIs() [][][3]int16 {
	var out [][][3]int16
	for _, a := range m.store.latest() {
		if len(a.Broker.APIs) > 0 {
			out = append(out, a.Broker.APIs)
		}
	}
	return out
}

// Authorizers reports whether any live peer's broker has an ACL authorizer, and whether any has none.
func (m *Monitor) Authorizers() (with, without bool) {
	for id, a := range m.Announcements() {
		if has := a.Broker.Authorizer; has != nil && id != m.cfg.Self {
			with = with || *has
			without = without || !*has
		}
	}
	return with, without
}

// MayPromise reports whether a Raft group's batches may be acknowledged before a broker has them. Every member's broker must be
// known to be Apache Kafka. Another member must also have complete replicas, so that one quarantine cannot leave a batch
// without a broker.
func (m *Monitor) MayPromise(g *raftnode.Group) bool {
	latest := m.store.latest()
	live := m.Announcements()
	hasSecond := false
	for _, s := range g.Servers() {
		if s.Node == m.node.Witness() {
			continue
		}
		if a := latest[s.Node]; a == nil || !a.Broker.ApacheKafka {
			return false
		}
		if a := live[s.Node]; a != nil && s.Node != m.cfg.Self && !m.Gone(s.Node) && a.Broker.Up && a.Groups[g.ID].Table.Damaged() == 0 {
			hasSecond = hasSecond || slices.Contains(g.Voters(), s.Node)
		}
	}
	return hasSecond
}
