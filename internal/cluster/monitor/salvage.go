package monitor

import (
	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
)

// LastReplica describes a partition that has no complete replica on any running node, and the offsets that are missing on the local
// broker.
type LastReplica struct {
	Topic string `json:"topic"`
	fsm.Loss
	Accepted bool `json:"accepted"` // an operator has declared these offsets lost (accept-loss)
	// Unacknowledged is set if none of these offsets was acknowledged to a producer.
	Unacknowledged bool `json:"unacknowledged"`
	// NeedsBroker is set if the surviving records are served only after another broker has copied them.
	NeedsBroker bool `json:"needs_broker"`
	// NeedsRebuild is set as well if there is no such broker, so that only lockstep rebuild serves them again.
	NeedsRebuild bool `json:"needs_rebuild,omitempty"`
	// Obstacle is why the loss cannot be accepted at this node now. The controller sets it after asking the other nodes.
	Obstacle string `json:"obstacle,omitempty"`
}

// LastReplicas lists such partitions on this node, ordered by Raft group. Any goroutine.
func (m *Monitor) LastReplicas() (all []LastReplica) {
	for _, g := range m.node.Groups() {
		if !m.Away(g) {
			all = append(all, m.lastReplicas(g, m.applier.Status(g.ID).Offline)...)
		}
	}
	return all
}

func (m *Monitor) lastReplicas(g *raftnode.Group, offline []apply.PartitionStatus) (all []LastReplica) {
	for _, p := range offline {
		left, tp := p.Salvage, fsm.TP{Topic: p.TopicID, Partition: p.Partition}
		if left == nil {
			continue
		}
		r := LastReplica{Topic: p.Topic, Loss: fsm.Loss{TP: tp, Node: m.cfg.Self, From: left.Kept, To: left.Resumes}, NeedsBroker: left.Resumes < 0}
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

// countWrittenOff counts the written-off partitions: their loss was accepted, or they are missing only unacknowledged records.
func (m *Monitor) countWrittenOff(g *raftnode.Group, offline []apply.PartitionStatus) (n int) {
	for _, r := range m.lastReplicas(g, offline) {
		if r.Accepted || r.Unacknowledged {
			n++
		}
	}
	return n
}

// OnlyWrittenOff says whether a node has incomplete partitions, and all of them are written off. a may be nil.
func (a *Announcement) OnlyWrittenOff() bool {
	if !HasBroker(a) {
		return false
	}
	writtenOff := 0
	for i := range a.Groups {
		if a.Groups[i].Incomplete > a.Groups[i].WrittenOff {
			return false
		}
		writtenOff += a.Groups[i].WrittenOff
	}
	return writtenOff > 0
}
