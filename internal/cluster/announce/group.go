package announce

import (
	"cmp"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/progress"
)

// GroupReport is a node's report on its instance of a Raft group.
type GroupReport struct {
	Group uint32 `json:"group"`
	Role  string `json:"role"`
	Term  uint64 `json:"term"`
	// Leading is true if the node leads the group, and has applied every entry of earlier terms.
	Leading      bool   `json:"leading"`
	CommitIndex  uint64 `json:"commit"`
	AppliedIndex uint64 `json:"applied"` // the last entry with commands that the state machine has processed
	BrokerIndex  uint64 `json:"broker"`  // the broker has every entry up to this one
	DurableIndex uint64 `json:"trusted"` // the broker holds every entry up to this one on disk
	LagReport
	Pace PaceReport     `json:"-"` // see wireGroupReport
	Log  GroupLogReport `json:"-"` // see wireGroupReport
	// ReconciledIndex is the catalog index that the group's configuration matches, as its leader reports.
	ReconciledIndex uint64 `json:"settled,omitempty"`
	// Servers are the nodes in the group's configuration, as its leader reports them: true for
	// a voter.
	Servers map[int32]bool `json:"servers,omitempty"`
	// Table is what the node's broker has of each partition. Every decision about a replica reads it.
	Table replicastate.Table `json:"-"` // see wireGroupReport
	// Reasons say why partitions are offline, the worst first. The list is capped, so only messages for operators may use it.
	Reasons []apply.PartitionStatus `json:"troubled,omitempty"`
	// DueIndex is what the leader had applied fitness.MaxCompleteLag ago. It is 0 until a leader is heard.
	DueIndex uint64 `json:"due_index,omitempty"`
	// Adopted counts the partitions with adopted or restored records that Table takes into account.
	Adopted int `json:"adopted,omitempty"`
	// Throttled are the partitions whose transactional producers this follower asks the leader to throttle.
	Throttled replicastate.Set `json:"throttled,omitempty"`
	// Stuck is the first partition that keeps failing to open or to connect to the broker, for status: "topic/partition: reason".
	Stuck string `json:"stuck,omitempty"`

	forRelease15 bool // see release15.go
}

// RoleAway is the role of a node that does not hold the group.
const RoleAway = "away"

// RoleNone is the role of a node that has not started its Raft instance of the group.
const RoleNone = "none"

// LagReport is how far a node's broker is behind the node's state machine of a group.
type LagReport struct {
	// LagBytes is the size of the entries that the broker does not have yet, as far as its node's Raft log still holds them.
	LagBytes int64 `json:"lag_bytes"`
	// LagSeconds is a lower bound for the age of the oldest entry that the broker does not have yet.
	LagSeconds float64 `json:"lag_seconds"`
	// QueuedBytes is the size of the batches that wait in memory for the broker.
	QueuedBytes int64 `json:"queued_bytes"`
	// QueuedBatches is the number of batches that wait in memory for the broker.
	QueuedBatches int64 `json:"queued_batches"`
	// GapOffsets is the number of offsets that the broker has yet to write of the gaps that a recovery or a restore has left.
	GapOffsets int64 `json:"gap_offsets,omitempty"`
	// CatchUpSeconds is the time until the broker has caught up with the leader. It is present only while the lag shrinks.
	CatchUpSeconds float64 `json:"catch_up_seconds_left,omitempty"`
}

// TimeLeft returns CatchUpSeconds as the end of a sentence, empty if it is not known.
func (r LagReport) TimeLeft() string {
	if r.CatchUpSeconds <= 0 {
		return ""
	}
	return ", " + progress.TimeLeft(r.CatchUpSeconds)
}

// PaceReport says how well a node's broker keeps up with a group.
type PaceReport struct {
	Slow         bool    `json:"slow,omitempty"`
	RecentlyLate bool    `json:"unsteady,omitempty"`
	BackingOff   bool    `json:"resting,omitempty"`      // it is not to be given leadership; see LossReport
	Peak         float64 `json:"peak_seconds,omitempty"` // the highest lag, which halves every second

	// AppliedBefore is the node's applied index as of fitness.MaxRaftLag ago. It is not sent to peers.
	AppliedBefore uint64 `json:"-"`
}

// RecentLag is the lag of the node's broker, now or a moment ago.
func (rep *GroupReport) RecentLag() time.Duration {
	return seconds(max(rep.LagSeconds, rep.Pace.Peak))
}

// GroupLogReport is a node's report on its Raft log of one group.
type GroupLogReport struct {
	Room *raftnode.LogRoom `json:"room,omitempty"`
	// FullFollowers are the followers whose full Raft logs make this leader block producers.
	FullFollowers []int32 `json:"held_for,omitempty"`
	// Floor is the limit for trimming the log (see FloorReport); nil unless the cluster has a witness.
	Floor *FloorReport `json:"floor,omitempty"`
	// Spool is nil on a witness, and on builds whose copies hold up the log.
	Spool *apply.SpoolStatus `json:"spool,omitempty"`
}

// Room returns the free space in a node's Raft log of a group, nil if unknown.
func (a *Announcement) Room(group uint32) *raftnode.LogRoom {
	if a == nil {
		return nil
	}
	return a.Groups[group].Log.Room
}

// FloorReport is a node's report on the floor of a Raft group. Only clusters with a witness have one.
type FloorReport struct {
	// Checkpoint and OwnLimitBytes are the node's own.
	Checkpoint    uint64 `json:"checkpoint"`
	OwnLimitBytes int64  `json:"own_limit_bytes"`

	// Checkpoints lists the nodes that hold back trimming. Index is the lowest checkpoint, and WaitsFor its node.
	Checkpoints map[int32]uint64 `json:"checkpoints,omitempty"`
	Index       uint64           `json:"index"`
	WaitsFor    int32            `json:"waits_for,omitempty"`

	RetainedBytes int64 `json:"held_bytes"`  // log bytes that cannot be trimmed yet
	LimitBytes    int64 `json:"limit_bytes"` // the smallest limit among the voters
	Full          bool  `json:"full,omitempty"`
	// SecondsLeft is the time until the log is full, if the floor stays and the log grows as in the
	// last minute; -1 if it did not grow.
	SecondsLeft float64 `json:"seconds_left"`
}

// AnnouncedLeader returns the node that announces itself as leader with the highest term, -1 if
// none does.
func AnnouncedLeader(group uint32, announced map[int32]*Announcement) (leader int32, report *GroupReport) {
	leader = -1
	for id, a := range announced {
		if a.Stopping || int(group) >= len(a.Groups) {
			continue
		}
		if rep := &a.Groups[group]; rep.Leading && (report == nil || rep.Term > report.Term) {
			leader = id
			report = rep
		}
	}
	return leader, report
}

// PlacedReplicas returns the nodes among shown that hold a group: the voters that its leader
// reports or, without a report, the placed nodes.
func PlacedReplicas(p *fsm.Placement, report *GroupReport, shown []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(shown), func(id int32) bool {
		if report != nil && len(report.Servers) > 0 {
			return !report.Servers[id]
		}
		return !p.Includes(id)
	})
}

// DueIndex returns the index of a Raft group that every broker should have reached. It falls back to the newest applied index only
// if no node announces a due index. That fallback is too strict, because nodes announce at different moments, and a busy group
// commits hundreds of entries in between.
func DueIndex(group uint32, announced map[int32]*Announcement) uint64 {
	var due, newest uint64
	for _, a := range announced {
		if rep := &a.Groups[group]; rep.Role != RoleAway {
			due = max(due, rep.DueIndex)
			newest = max(newest, rep.AppliedIndex)
		}
	}
	return cmp.Or(due, newest)
}

// SlowAfter is how long a broker must lag repeatedly to count as slow, and how long it must keep up to stop counting as slow. A single
// pause is not enough.
const SlowAfter = 3 * time.Second
