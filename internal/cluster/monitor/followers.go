package monitor

import (
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/quorum"
	"lockstep/proxy"
)

// replicaProgress is how closely another node's broker follows this node's state machines.
type replicaProgress struct {
	applied  []uint64           // by group: this node's applied index when the announcement arrived
	progress []fitness.Progress // by group
}

// noteProgress updates the broker's catch-up state from the node's previous announcement; old may be nil.
func (a *Announcement) noteProgress(old *Announcement) {
	if len(a.noted.applied) != len(a.Groups) {
		return // this node's own announcement
	}
	a.noted.progress = make([]fitness.Progress, len(a.Groups))
	if old != nil && old.Process == a.Process {
		copy(a.noted.progress, old.noted.progress)
	}
	for g, p := range a.noted.progress {
		a.noted.progress[g] = p.Next(a.Groups[g].BrokerIndex, a.noted.applied[g], a.receivedAt)
	}
}

// canServe says whether consumers can read a partition from that node's broker.
func (a *Announcement) canServe(group uint32, p proxy.TopicPartition) bool {
	if int(group) >= len(a.noted.progress) || !a.noted.progress[group].Serves(time.Now()) {
		return false
	}
	rep := &a.Groups[group]
	if len(rep.Offline) >= maxOffline {
		return false // the offline list is capped, so it may omit the partition
	}
	return rep.Role != RoleAway && !rep.Suspended && !rep.offline(fsm.TP{Topic: p.Topic, Partition: p.Partition})
}

// appliedIndexes returns this node's applied index of every group.
func (m *Monitor) appliedIndexes() []uint64 {
	groups := m.node.Groups()
	out := make([]uint64, len(groups))
	for i, g := range groups {
		out[i] = g.Log().Applied().Get()
	}
	return out
}

// ReadReplicas implements proxy.Cluster.
func (m *Monitor) ReadReplicas(rack string, partitions []proxy.TopicPartition) []int32 {
	out := make([]int32, len(partitions))
	groups := make([]*raftnode.Group, len(partitions))
	for i, p := range partitions {
		groups[i] = m.GroupOf(p.Topic, p.Partition)
	}
	announced := m.Announcements()
	for _, n := range m.views.published.Get().View.Nodes {
		a := announced[n.ID]
		if n.Rack != rack || n.ID == m.cfg.Self || !n.Alive || a == nil || a.Stopping || !a.Broker.servesClients() || a.MissingAddress() {
			continue
		}
		for i, g := range groups {
			if out[i] == 0 && g != nil && a.canServe(g.ID, partitions[i]) && !m.hasLostOffsets(fsm.TP(partitions[i])) {
				out[i] = n.ID
			}
		}
	}
	return out
}

// Follows implements proxy.Cluster.
func (m *Monitor) Follows(p proxy.TopicPartition) bool {
	if g := m.GroupOf(p.Topic, p.Partition); g != nil && (m.Away(g) || g.Leader.Get() == 0) {
		return false // without a leader this node may be cut off, and its log old
	}
	tp := fsm.TP{Topic: p.Topic, Partition: p.Partition}
	m.applier.NoteFollowerRead(tp)
	return m.catalogCurrent() && !m.hasLostOffsets(tp) && m.ownBroker().servesClients() && m.applier.Ready(tp, 0)
}

// catalogCurrent reports whether this node has caught up with the catalog's leader since it started or lost contact. Until
// then it may not know that a topic was deleted, or that records were given up.
func (m *Monitor) catalogCurrent() bool { return m.views.published.Get().View.CatalogReady }

// hasLostOffsets reports whether a partition's log still spans offsets whose loss was accepted. Only the leader serves such a
// partition. A follower that returns may still have records at those offsets, and notices them only after its catalog includes the
// loss.
func (m *Monitor) hasLostOffsets(tp fsm.TP) bool {
	lost := m.node.LostRanges().Of(tp)
	if len(lost) == 0 {
		return false
	}

	var start int64
	if g := m.GroupOf(tp.Topic, tp.Partition); g != nil {
		start, _, _ = CommittedOffsets(g, tp)
	}
	return slices.ContainsFunc(lost, func(l fsm.Loss) bool { return l.To > start })
}

// OthersDurable reports whether a majority of the other brokers have flushed a group's entries up to index. Brokers with an
// incomplete replica in the group do not count, and a witness is left out. Any goroutine.
func (m *Monitor) OthersDurable(group uint32, index uint64) bool {
	g := m.node.Group(group)
	return g != nil && m.othersDurable(m.node.WithBroker(g.Voters()), group, index)
}

// AnotherDurable is OthersDurable for any one of the other brokers.
func (m *Monitor) AnotherDurable(group uint32, index uint64) bool {
	return m.countDurable(raftnode.Without(m.node.Peers(), m.cfg.Self), group, index) > 0
}

func (m *Monitor) othersDurable(voters []int32, group uint32, index uint64) bool {
	others := raftnode.Without(voters, m.cfg.Self)
	return m.countDurable(others, group, index) >= quorum.Majority(len(others))
}

func (m *Monitor) countDurable(others []int32, group uint32, index uint64) (durable int) {
	announced := m.Announcements()
	for _, id := range others {
		a := announced[id]
		if !HasBroker(a) || int(group) >= len(a.Groups) {
			continue
		}
		if rep := &a.Groups[group]; rep.Incomplete == 0 && rep.DurableIndex >= index {
			durable++
		}
	}
	return durable
}

// Gone implements proxy.ConsumerGroups.
func (m *Monitor) Gone(node int32) bool {
	died, last := m.node.DiedAt(node), m.store.lastKnown()[node] // a later announcement wins: a firewall also refuses connections
	return !died.IsZero() && (last == nil || died.After(last.receivedAt))
}
