package monitor

import (
	"context"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
)

// Complete returns the peers that a partition can be copied from: their broker is up, and has the partition online. Followers
// come first, because they have less load. Any goroutine. It implements apply.Peers, with Call.
func (m *Monitor) Complete(tp fsm.TP) []int32 {
	g := m.GroupOf(tp.Topic, tp.Partition)
	if g == nil {
		return nil
	}
	announced := m.Announcements()
	var followers, leaders []int32
	for _, id := range raftnode.Without(slices.Sorted(maps.Keys(announced)), m.cfg.Self) {
		switch rep := &announced[id].Groups[g.ID]; {
		case !HasBroker(announced[id]), rep.Role == RoleAway, rep.offline(tp), slices.Contains(rep.NotReady, tp):
		case rep.Leading:
			leaders = append(leaders, id)
		default:
			followers = append(followers, id)
		}
	}
	return append(followers, leaders...)
}

// OtherReplicas returns the other voters of a partition's Raft group that have a broker. They are known only if this node is a
// voter too. Any goroutine.
func (m *Monitor) OtherReplicas(tp fsm.TP) (nodes []int32, known bool) {
	g := m.GroupOf(tp.Topic, tp.Partition)
	if g == nil {
		return nil, false
	}

	voters := m.node.WithBroker(g.Voters())
	return raftnode.Without(voters, m.cfg.Self), slices.Contains(voters, m.cfg.Self)
}

// BeingCopied reports whether a healthy node may be copying a partition from a peer. Any goroutine.
func (m *Monitor) BeingCopied(tp fsm.TP) bool {
	g := m.GroupOf(tp.Topic, tp.Partition)
	for _, a := range m.Announcements() {
		if g != nil && HasBroker(a) && a.Groups[g.ID].mayCopy(tp) {
			return true
		}
	}
	return false
}

// mayCopy reports whether the node may be copying tp. The offline list is capped, so if it is full, any copy counts.
func (rep *GroupReport) mayCopy(tp fsm.TP) bool {
	return slices.ContainsFunc(rep.Offline, func(p apply.PartitionStatus) bool {
		return apply.State(p.State) == apply.StateCopying && (p.TopicID == tp.Topic && p.Partition == tp.Partition || len(rep.Offline) == maxOffline)
	})
}

// Call calls a peer; see raftnode.Node.Call.
func (m *Monitor) Call(ctx context.Context, id int32, method uint8, payload []byte) ([]byte, error) {
	return m.node.Call(ctx, id, method, payload)
}
