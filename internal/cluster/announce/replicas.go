package announce

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

// MaxReasons bounds GroupReport.Reasons, because an announcement is sent four times a second.
const MaxReasons = 32

// severities has the states whose reasons matter most to an operator, the worst last.
var severities = []replicastate.State{replicastate.Refused, replicastate.Copying, replicastate.Rebuilding, replicastate.Quarantined}

// WorstReasons returns GroupReport.Reasons for all offline partitions of a Raft group.
func WorstReasons(offline []apply.PartitionStatus) []apply.PartitionStatus {
	sorted := slices.SortedFunc(slices.Values(offline), func(a, b apply.PartitionStatus) int {
		worse := cmp.Compare(slices.Index(severities, b.State), slices.Index(severities, a.State))
		return cmp.Or(worse, a.TP().Compare(b.TP()))
	})
	return slices.Clone(sorted[:min(len(sorted), MaxReasons)])
}

// Quarantines returns "topic/partition: reason" for the quarantined partitions among the reasons. It is empty only if there is none.
func (rep *GroupReport) Quarantines() (all []string) {
	for i := range rep.Reasons {
		if p := &rep.Reasons[i]; p.State == replicastate.Quarantined {
			all = append(all, fmt.Sprintf("%s/%d: %s", p.Topic, p.Partition, p.Reason))
		}
	}
	return all
}

// Copies reports whether the node's broker copies a partition of the group.
func (rep *GroupReport) Copies() bool { return rep.Table.Any(replicastate.Copying) }

// OnlyWrittenOff says whether a node has damaged replicas, and all of them are written off. a may be nil.
func (a *Announcement) OnlyWrittenOff() bool {
	if !HasBroker(a) {
		return false
	}

	damaged := 0
	for i := range a.Groups {
		table := &a.Groups[i].Table
		if !table.OnlyWrittenOff() {
			return false
		}
		damaged += table.Damaged()
	}
	return damaged > 0
}

// CopySources returns the nodes that a partition of a Raft group can be copied from. Followers come first, because they have less load.
func CopySources(group uint32, tp fsm.TP, announced map[int32]*Announcement) []int32 {
	var followers, leaders []int32
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		switch rep := &announced[id].Groups[group]; {
		case !HasBroker(announced[id]), !rep.Table.MayCopyFrom(tp):
		case rep.Leading:
			leaders = append(leaders, id)
		default:
			followers = append(followers, id)
		}
	}
	return append(followers, leaders...)
}

// HasWholeReplica reports whether a running broker has all of a partition that the leader has applied, even what is not due yet. A
// node that lags may not know the partition at all, so its table alone proves nothing.
func HasWholeReplica(group uint32, tp fsm.TP, announced map[int32]*Announcement) bool {
	leaderID, leader := AnnouncedLeader(group, announced)
	if leader == nil {
		return false
	}
	return slices.ContainsFunc(CopySources(group, tp, announced), func(id int32) bool {
		return id == leaderID || announced[id].Groups[group].BrokerIndex >= leader.AppliedIndex
	})
}

// ServesConsumers says whether consumers can read a partition from a peer's broker.
func (a *Announcement) ServesConsumers(group uint32, tp fsm.TP) bool {
	keepsUp := int(group) < len(a.Receipt.Progress) && a.Receipt.Progress[group].Serves(time.Now())
	return keepsUp && a.Groups[group].Table.State(tp).IsServed()
}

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
