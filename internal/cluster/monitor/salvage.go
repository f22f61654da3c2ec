package monitor

import (
	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

// LastReplicas lists such partitions on this node, ordered by Raft group. Any goroutine.
func (m *Monitor) LastReplicas() (all []announce.LastReplica) {
	for _, g := range m.node.Groups() {
		if !m.Away(g) {
			all = append(all, m.lastReplicas(g, m.applier.Status(g.ID).Offline)...)
		}
	}
	return all
}

func (m *Monitor) lastReplicas(g *raftnode.Group, offline []apply.PartitionStatus) (all []announce.LastReplica) {
	for _, p := range offline {
		left := p.Salvage
		tp := p.TP()
		if left == nil {
			continue
		}
		r := announce.LastReplica{Topic: p.Topic, TP: tp, Node: m.cfg.Self, From: left.Kept, To: left.Resumes, NeedsBroker: left.Resumes < 0}
		if r.NeedsBroker {
			_, end, _ := CommittedOffsets(g, tp)
			r.To = max(r.From, end)
			r.NeedsRebuild = m.node.IsAlone()
		}
		l, accepted := m.node.AcceptedLoss(tp)
		r.Accepted = accepted && l.Covers(r.Loss)
		// Short covers all that this leader has acknowledged. Earlier leaders acknowledged only offsets below Required.
		term := g.Leading.Get()
		r.Unacknowledged = r.NeedsBroker && term != nil && term.Required[tp] <= r.From && !left.Short
		all = append(all, r)
	}
	return all
}

// writtenOff returns replicastate.Table.WrittenOff.
func (m *Monitor) writtenOff(g *raftnode.Group, offline []apply.PartitionStatus) replicastate.Set {
	var all []fsm.TP
	for _, r := range m.lastReplicas(g, offline) {
		if r.Accepted || r.Unacknowledged {
			all = append(all, r.TP)
		}
	}
	return replicastate.SetOf(all...)
}

// CommittedOffsets returns a partition's log start offset and log end offset in the local state machine of its Raft group. They are
// 0 if the group does not have the partition.
func CommittedOffsets(g *raftnode.Group, tp fsm.TP) (start, end int64, found bool) {
	g.Read(func(s *fsm.Group) {
		if p := s.Partitions[tp]; p != nil {
			start = p.LogStart
			end = p.NextOffset
			found = true
		}
	})
	return start, end, found
}
