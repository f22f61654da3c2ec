package clustertest

import (
	"context"
	"maps"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// FakeApplier is an applier whose broker has everything at once, unless a test says otherwise.
type FakeApplier struct {
	changes watch.Index
	node    *raftnode.Node

	Mu            sync.Mutex
	Unready       map[fsm.TP]bool
	Ends          map[fsm.TP]int64 // log ends on the broker, where it lacks something
	Trouble       map[uint32][]apply.PartitionStatus
	Stuck         map[uint32]uint64 // applied indexes at which the broker stops
	Behind        uint64            // entries that the broker always lacks
	Durable       uint64            // index that the broker has on disk
	Stalled       bool              // committed batches do not become visible
	Waiters       []func(error)
	LeaderApplied map[uint32]uint64 // by group, from NoteLeaderApplied
	FollowerRead  fsm.TP            // the newest NoteFollowerRead
	Bound         []topics.Bound

	Damage    []apply.Damage
	Proofs    []repair.PartitionProof
	OnRebuild func(topic uint64) error
	Rebuilt   []bool // calls of Rebuild; true: by force
	Replica   FakeReplica

	Refused FakeRefusals
}

// FakeReplica is what a FakeApplier's broker has of a topic.
type FakeReplica struct {
	Dispensable  []int32
	OnlyHere     repair.Offsets
	Asked        int  // calls of Verified
	AskedIfReady int  // calls of Ready
	GivenUp      bool // it has records in every lost range
	Gone         bool // ReleaseEmpty repairs the damage
	Silent       bool // Verified does not return, as with a broker that is down

	Backlogs func(group uint32) map[fsm.TP]apply.Backlog
	OnVerify func(context.Context, repair.VerifyRequest) repair.VerifyResponse
}

// FakeRefusals is what a FakeApplier knows of batches that its broker refuses.
type FakeRefusals struct {
	Refused          []apply.Refusal
	BatchIs          string
	NoTruncationVote bool // it gives no truncation votes
	Pledges          int
	Released         int
	Guilty           []string // reasons of QuarantineRefused
}

// NewApplier returns a FakeApplier of a node.
func NewApplier(n *raftnode.Node) *FakeApplier {
	return &FakeApplier{node: n, Unready: make(map[fsm.TP]bool), Trouble: make(map[uint32][]apply.PartitionStatus), LeaderApplied: make(map[uint32]uint64)}
}

// Edit changes the fake, and tells the node that something has changed.
func (a *FakeApplier) Edit(f func()) {
	a.Mu.Lock()
	f()
	a.changes.Set(a.changes.Get() + 1)
	a.Mu.Unlock()
}

func (a *FakeApplier) Ready(tp fsm.TP, required int64) bool {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	a.Replica.AskedIfReady++
	end, short := a.Ends[tp]
	return !a.Unready[tp] && (!short || required <= end)
}

// Served knows only the log ends that a test has set.
func (a *FakeApplier) Served(tp fsm.TP) (end int64, serves bool) {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	end, known := a.Ends[tp]
	return end, known && !a.Unready[tp]
}

func (a *FakeApplier) WhenVisible(_ fsm.TP, _ int64, fn func(error)) {
	a.Mu.Lock()
	if a.Stalled {
		a.Waiters = append(a.Waiters, fn)
		a.Mu.Unlock()
		return
	}
	a.Mu.Unlock()
	fn(nil)
}

func (a *FakeApplier) WhenBatchVisible(tp fsm.TP, end int64, _ fsm.LogPosition, fn func(error)) {
	a.WhenVisible(tp, end, fn)
}

func (a *FakeApplier) NoteFollowerRead(tp fsm.TP) {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	a.FollowerRead = tp
}

func (a *FakeApplier) WhenStarted(_ fsm.TP, _ int64, fn func(error)) { fn(nil) }

// Release makes held batches visible or, with err, ends their wait.
func (a *FakeApplier) Release(err error) {
	a.Mu.Lock()
	a.Stalled = false
	w := a.Waiters
	a.Waiters = nil
	a.Mu.Unlock()
	for _, fn := range w {
		fn(err)
	}
}

func (a *FakeApplier) NoteLeaderApplied(group uint32, applied uint64) {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	a.LeaderApplied[group] = applied
}

func (a *FakeApplier) BoundTopics(int) []topics.Bound {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	return slices.Clone(a.Bound)
}

func (a *FakeApplier) Status(group uint32) apply.GroupStatus {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	s := apply.GroupStatus{BrokerApplied: a.node.Group(group).Log().Applied().Get(), Offline: a.Trouble[group], DurableIndex: a.Durable}
	s.BrokerApplied -= min(s.BrokerApplied, a.Behind)
	if at, ok := a.Stuck[group]; ok {
		s.BrokerApplied = at
	}

	// Every partition in Trouble has records.
	s.HasLanes, s.ReadIndex, s.Lacks = true, s.BrokerApplied, make(map[fsm.TP]uint64)
	for i := range s.Offline {
		s.Lacks[s.Offline[i].TP()] = 0
	}
	if a.Replica.Backlogs != nil {
		s.Backlogs = a.Replica.Backlogs(group)
	}
	return s
}

// Unsettled does not tell the groups apart.
func (a *FakeApplier) Unsettled(uint32) (partitions []fsm.TP, generation uint64) {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(a.Unready)), maps.Keys(a.Ends)), 0
}

func (a *FakeApplier) Changes() *watch.Index { return &a.changes }

func (a *FakeApplier) Damaged() []apply.Damage {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	return slices.Clone(a.Damage)
}

func (a *FakeApplier) proofs(ctx context.Context) []repair.PartitionProof {
	a.Mu.Lock()
	a.Replica.Asked++
	proofs, silent := slices.Clone(a.Proofs), a.Replica.Silent
	a.Mu.Unlock()
	if silent {
		<-ctx.Done()
		return nil
	}
	return proofs
}

func (a *FakeApplier) Dispensable(context.Context, uint64) []int32 {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	return slices.Clone(a.Replica.Dispensable)
}

func (a *FakeApplier) QuarantineConflicts(string) (uint64, bool) { return 0, false }

func (a *FakeApplier) OnlyHere(context.Context, fsm.TP) (*repair.Offsets, error) {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	return new(a.Replica.OnlyHere), nil
}

func (a *FakeApplier) GivenUp(_ context.Context, ranges fsm.LostRanges) (bool, error) {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	return a.Replica.GivenUp && len(ranges) > 0, nil
}

func (a *FakeApplier) ReleaseEmpty(_ context.Context, topic uint64) error {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	if a.Replica.Gone {
		a.Damage = slices.DeleteFunc(a.Damage, func(d apply.Damage) bool { return d.Topic == topic })
	}
	return nil
}

// Rebuild calls OnRebuild, or repairs the damage.
func (a *FakeApplier) Rebuild(_ context.Context, topic uint64, o rebuild.Options) error {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	a.Rebuilt = append(a.Rebuilt, o.Force)
	if a.OnRebuild != nil {
		return a.OnRebuild(topic)
	}
	a.Damage = slices.DeleteFunc(a.Damage, func(d apply.Damage) bool { return d.Topic == topic })
	return nil
}

func (a *FakeApplier) Refusals() []apply.Refusal {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	return slices.Clone(a.Refused.Refused)
}

func (a *FakeApplier) QuarantineRefused(_ apply.Batch, reason string) bool {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	a.Refused.Refused = nil
	a.Refused.Guilty = append(a.Refused.Guilty, reason)
	return true
}

func (a *FakeApplier) BatchStatus(_ apply.Batch, pledge int32) string {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	if pledge != 0 {
		a.Refused.Pledges++
		if a.Refused.NoTruncationVote {
			return apply.BatchUnknown
		}
	}
	return a.Refused.BatchIs
}

func (a *FakeApplier) ReleaseVote(fsm.TP, int32) {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	a.Refused.Released++
}

// NoteAcknowledged stores nothing, because a fake has no broker's log to adopt.
func (*FakeApplier) NoteAcknowledged(fsm.TP, int64) error { return nil }
