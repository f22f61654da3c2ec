package apply

import (
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
)

// PartitionStatus is one partition that is not ready.
type PartitionStatus struct {
	Topic     string `json:"topic"`     // the topic's name
	TopicID   uint64 `json:"topic_id"`  // Lockstep's topic number, not Kafka's UUID
	Partition int32  `json:"partition"` // the partition's number
	// State is a word such as "copying", "quarantined" or "rebuilding".
	State  replicastate.State `json:"state"`
	Reason string             `json:"reason,omitempty"` // why the partition is in this state
	Since  time.Time          `json:"since"`            // when the state began
	// Salvage is what can be recovered from this replica, if no other replica is complete.
	Salvage *Salvage `json:"salvage,omitempty"`
	// BatchKept is true if the broker refuses a batch that may have been acknowledged, and is therefore never truncated.
	BatchKept bool `json:"batch_kept,omitempty"`

	Attempt  Attempt   `json:"-"` // zero unless Reason comes from an attempt
	Advanced time.Time `json:"-"` // see topics.Keeper.Advanced
}

// TP names the partition.
func (p *PartitionStatus) TP() fsm.TP { return fsm.TP{Topic: p.TopicID, Partition: p.Partition} }

// IsForeign reports whether the replica is quarantined because another program has written to it.
func (p *PartitionStatus) IsForeign() bool {
	return p.State.IsQuarantined() && repair.CauseOf(p.Reason) == repair.CauseForeign
}

// Attempt describes a lane's last attempt to append, which was blocked or has ended. Its outcome remains the partition's Reason
// until the next attempt has an outcome.
type Attempt struct {
	At        time.Time
	ForRepair bool // the lane interrupted the attempt as a step of a repair, so nothing has failed
}

// Fails reports whether Reason describes a failure of the broker process that has been running since brokerUp. Steps of a repair
// and attempts from before brokerUp do not count.
func (p *PartitionStatus) Fails(brokerUp time.Time) bool {
	outdated := !p.Attempt.At.IsZero() && p.Attempt.At.Before(brokerUp)
	return p.Reason != "" && !p.Attempt.ForRepair && !outdated
}

// GroupStatus is how much of a Raft group's log the local broker has.
type GroupStatus struct {
	BrokerApplied   uint64            // the broker has every entry up to it, except quarantined partitions
	LagSum          uint64            // the sum of all partitions' lag behind the state machine, in entries
	Partitions      int               // lanes of the group
	Offline         []PartitionStatus // the partitions that are not ready
	QueuedBytes     int64             // in memory on the way to the broker
	QueuedBatches   int64
	GapOffsets      int64  // what the broker has yet to get of the gaps that it is writing
	CheckpointIndex uint64 // after a restart, the feeder reads the log from the next entry on
	DurableIndex    uint64 // the broker has every entry up to it on disk; 0 while a partition is quarantined
	Spool           *SpoolStatus
	Backlogs        map[fsm.TP]Backlog

	// HasLanes is false while the feeder has dropped its lanes, or has yet to load them from the checkpoint.
	HasLanes  bool
	ReadIndex uint64 // the lanes have been given every entry up to it
	// Lacks has the partitions of which the broker may be missing a batch, each with the oldest entry that may hold one.
	Lacks map[fsm.TP]uint64
}

// States returns the state of the partitions for which the Raft log's entries up to an index are due. It lists the exceptions, and
// returns the state of all others.
func (s *GroupStatus) States(due uint64) (others replicastate.State, listed map[fsm.TP]replicastate.State) {
	if !s.HasLanes {
		return replicastate.Unknown, nil
	}
	others = replicastate.Ready
	if s.ReadIndex < due {
		others = replicastate.Behind
	}

	listed = make(map[fsm.TP]replicastate.State)
	for tp, oldest := range s.Lacks {
		if oldest <= due {
			listed[tp] = replicastate.Behind
		}
	}
	for i := range s.Offline {
		p := &s.Offline[i]
		_, lacksDue := listed[p.TP()]
		listed[p.TP()] = p.State
		if isConnecting(p.State) && !lacksDue && others == replicastate.Ready {
			listed[p.TP()] = replicastate.New
		}
	}
	return others, listed
}

// Status visits only the lanes that are not settled. Any goroutine may call it after Open.
func (a *Applier) Status(group uint32) GroupStatus {
	f := a.feeders[group]
	if f == nil {
		return GroupStatus{}
	}
	s := f.status()
	for i := range s.Offline {
		s.Offline[i].Advanced = a.topics.Advanced(s.Offline[i].TopicID)
	}
	return s
}

func (f *feeder) status() GroupStatus {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.suspension.unloaded {
		return GroupStatus{}
	}

	applied := f.log.Applied().Get()
	s := GroupStatus{BrokerApplied: f.cursor, ReadIndex: f.cursor, Partitions: len(f.lanes), CheckpointIndex: f.cache.checkpointIndex.Load(),
		QueuedBytes: f.load.Bytes.Load(), QueuedBatches: f.load.Batches.Load(), Spool: f.spoolStatus(), Lacks: make(map[fsm.TP]uint64)}
	s.HasLanes = f.machine != nil || applied == 0 // an empty log has no checkpoint to load
	f.checkpoints.pendingMu.Lock()
	s.DurableIndex = f.checkpoints.durable
	f.checkpoints.pendingMu.Unlock()

	// Every lane lacks the unread entries, and some lack earlier ones too.
	s.LagSum = uint64(len(f.lanes)) * (applied - min(applied, f.cursor))
	for _, l := range f.exceptions.all() {
		if !l.unlistIfSettled() {
			s.addLane(l, f.machine.Partitions[l.tp])
		}
	}
	return s
}

// addLane adds a lane that is not settled. committed may be nil.
func (s *GroupStatus) addLane(l *lane, committed *fsm.Partition) {
	oldest, offline := l.status()
	if oldest > 0 {
		s.LagSum += s.ReadIndex - min(s.ReadIndex, oldest-1)
		s.BrokerApplied = min(s.BrokerApplied, oldest-1)
		s.addBacklog(l, oldest)
		s.addGap(l, committed)
	}
	if offline != nil {
		s.Offline = append(s.Offline, *offline)
	}
	if offline != nil && offline.State.IsQuarantined() {
		s.DurableIndex = 0
	}

	switch {
	case committed != nil && committed.NextOffset == 0: // it has never had a record
	case offline != nil && !l.startsEmpty(): // the broker's log has not been compared, so it may have lost any batch
		s.Lacks[l.tp] = 0
	case offline != nil, oldest > 0:
		s.Lacks[l.tp] = oldest
	}
}

// startsEmpty reports whether the oldest batch that the lane waits for is the partition's first.
func (l *lane) startsEmpty() bool {
	p := l.view().progress
	return p.maxAcked == 0 && p.prevBatch.End() == 0 && p.target == 0
}
