package monitor

import (
	"context"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/quorum"
)

// This file answers the local components' questions about the replicas of the other nodes, from the tables in their announcements.

// groupOf returns the Raft group of a partition, nil unless clients can see its topic.
func (m *Monitor) groupOf(tp fsm.TP) (group *raftnode.Group) {
	var t *fsm.CatalogTopic
	m.node.Catalog().Read(func(s *fsm.Group) { t = s.Catalog.Topics[tp.Topic] })
	if len(t.OpenGroups()) == 0 || tp.Partition < 0 || int(tp.Partition) >= len(t.Groups) {
		return nil
	}
	return m.node.Group(t.Groups[tp.Partition])
}

// Sources returns the peers that a partition can be copied from. Any goroutine. It implements repair.Peers, with Call.
func (m *Monitor) Sources(tp fsm.TP) []int32 {
	g := m.groupOf(tp)
	if g == nil {
		return nil
	}
	return raftnode.Without(announce.CopySources(g.ID, tp, m.Announcements()), m.cfg.Self)
}

// HasCompleteReplica reports whether a running broker is known to have all of a partition. Any goroutine.
func (m *Monitor) HasCompleteReplica(tp fsm.TP) bool {
	g := m.groupOf(tp)
	return g != nil && announce.HasWholeReplica(g.ID, tp, m.Announcements())
}

// BeingCopied reports whether a healthy node is copying a partition from a peer. Any goroutine.
func (m *Monitor) BeingCopied(tp fsm.TP) bool {
	return slices.ContainsFunc(m.copying(tp), announce.HasBroker)
}

// CopyAdvances reports whether a node that is copying a partition is making progress, either on that partition or on those that
// are queued before it. Any goroutine.
func (m *Monitor) CopyAdvances(tp fsm.TP) bool {
	return slices.ContainsFunc(m.copying(tp), func(a *announce.Announcement) bool { return a.Recovery.CopyAdvances() })
}

func (m *Monitor) copying(tp fsm.TP) (nodes []*announce.Announcement) {
	g := m.groupOf(tp)
	for _, a := range m.Announcements() {
		if g != nil && a.Groups[g.ID].Table.State(tp) == replicastate.Copying {
			nodes = append(nodes, a)
		}
	}
	return nodes
}

// OtherReplicas returns the other voters of a partition's Raft group that have a broker. They are known only if this node is a
// voter too. Any goroutine.
func (m *Monitor) OtherReplicas(tp fsm.TP) (nodes []int32, known bool) {
	g := m.groupOf(tp)
	if g == nil {
		return nil, false
	}

	voters := m.node.WithBroker(g.Voters())
	return raftnode.Without(voters, m.cfg.Self), slices.Contains(voters, m.cfg.Self)
}

// Call calls a peer; see raftnode.Node.Call.
func (m *Monitor) Call(ctx context.Context, id int32, method uint8, payload []byte) ([]byte, error) {
	return m.node.Call(ctx, id, method, payload)
}

// OthersDurable reports whether a majority of the other brokers have flushed a group's entries up to index. Brokers with a
// damaged replica in the group do not count, and a witness is left out. Any goroutine.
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
		if !announce.HasBroker(a) || int(group) >= len(a.Groups) {
			continue
		}
		if rep := &a.Groups[group]; rep.Table.Damaged() == 0 && rep.DurableIndex >= index {
			durable++
		}
	}
	return durable
}
