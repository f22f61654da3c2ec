package apply

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/saved"
	"lockstep/internal/sys/watch"
)

// A Raft group is suspended while its state machine is not trusted. Its feeder then has no lanes, so the broker's replicas are
// neither written nor served. When the suspension ends, the feeder resumes at the checkpoint, as after a restart.

// suspension is the part of a feeder that follows Log.Suspended.
type suspension struct {
	unloaded  bool        // the lanes are gone, and the checkpoint is not loaded again yet; only the feeder changes it, under its mu
	requested atomic.Bool // begin at the checkpoint, although the Raft group is not suspended

	// Only the feeder's goroutine uses these.
	reader          topics.LogReader // owns the topic deletions since the last suspension
	cancelDeletions context.CancelFunc
}

// divergedReason is the reason for the quarantine of a replica that a diverged state machine has written. Stored quarantines
// have it, so it must not change.
var divergedReason = repair.CauseDivergent.Reasonf("this node has applied other entries to it than the majority")

func (f *feeder) mustSuspend() bool { return f.log.Suspended().Get() || f.suspension.requested.Load() }

// requestRestart makes the feeder begin at the checkpoint again. Any goroutine may call it.
func (f *feeder) requestRestart() {
	f.suspension.requested.Store(true)
	watch.Signal(f.checkpoints.requested)
}

func (f *feeder) renewReader() {
	ctx, cancel := context.WithCancel(f.a.ctx)
	f.suspension.reader = topics.LogReader{Context: ctx, Suspended: func() bool { return f.mustSuspend() || ctx.Err() != nil }}
	f.suspension.cancelDeletions = cancel
}

// suspend drops the lanes, cancels the pending deletions of topics, and returns when the Raft group is no longer suspended. If a
// cancelled deletion was legitimate, it is repeated when the Raft log is replayed or the catalog is read.
func (f *feeder) suspend(ctx context.Context) {
	f.suspension.cancelDeletions()
	f.renewReader()
	f.suspension.requested.Store(false)
	f.mu.Lock()
	clear(f.checkpoints.deleting)
	f.suspension.unloaded = true
	for tp, l := range f.lanes {
		if _, pending := l.owed(time.Time{}); pending {
			f.promises.orphaned.Store(f.cursor)
		}
		f.a.dropLane(tp)
	}
	clear(f.lanes)

	f.checkpoints.pendingMu.Lock()
	f.checkpoints.pending, f.checkpoints.newBytes, f.checkpoints.durable = nil, 0, 0 // without lanes, nothing would hold them back
	f.checkpoints.pendingMu.Unlock()
	f.mu.Unlock()
	f.a.bump()

	watch.Until(ctx, f.log.Suspended().Changed, func(suspended bool) bool { return !suspended })
}

// QuarantineDiverged stores a quarantine for partitions of a suspended Raft group. Their new lanes begin with it.
func (a *Applier) QuarantineDiverged(group uint32, partitions []fsm.TP) error {
	defer a.feeders[group].requestRestart() // a feeder that hangs may have missed the whole suspension
	for _, tp := range partitions {
		if _, _, err := a.notes.quarantines.Begin(tp, divergedReason, 0, store.Kept{}); err != nil {
			return fmt.Errorf("store a quarantine: %w", err)
		}
	}
	return nil
}

// Diverged reports whether QuarantineDiverged has quarantined a partition, which is not rebuilt yet.
func (a *Applier) Diverged(tp fsm.TP) bool {
	q, _ := a.notes.quarantines.Get(tp)
	return q.Reason == divergedReason
}

// ReviveTopics undoes the deletion of topics that only a diverged state machine has deleted. open has the catalog's topics, by id.
func (a *Applier) ReviveTopics(ctx context.Context, open map[uint64]string) error {
	for _, id := range slices.Sorted(maps.Keys(open)) {
		revived, err := a.topics.Revive(ctx, id, open[id])
		if err != nil {
			return err
		}
		if !revived {
			continue
		}

		for _, f := range a.feeders { // the topic's lanes have ended in every Raft group
			f.requestRestart()
		}
	}
	return nil
}

// RestoreConfigs replaces the topic configs that only a diverged state machine has applied. open are the topics that the catalog
// has, by id. readTrusted calls its argument with the present state of each Raft group that is not in doubt.
func (a *Applier) RestoreConfigs(ctx context.Context, open map[uint64]string, readTrusted func(func(*fsm.Group))) error {
	for id, name := range open {
		if err := a.topics.RestoreConfig(ctx, id, name, func() *fsm.Open { return newestConfig(id, name, readTrusted) }); err != nil {
			return err
		}
	}
	return nil
}

// newestConfig returns a topic's config with the highest revision. The catalog gets it first, but this node's may lag.
func newestConfig(id uint64, name string, read func(func(*fsm.Group))) (newest *fsm.Open) {
	read(func(s *fsm.Group) {
		if s.HasTopic(id, name) {
			newest = topics.MergeOpens(newest, s.Topics[id])
		}
		if s.Catalog != nil && s.Catalog.HasTopic(id, name) {
			t := s.Catalog.Topics[id]
			newest = topics.MergeOpens(newest, &fsm.Open{Topic: id, Name: name, Config: t.Config, Revision: t.Revision})
		}
	})
	return newest
}

// SaveTopic saves all records of a topic that only a diverged state machine had. With remove, it then deletes the topic on the
// broker, and frees its id for the topic that the catalog may give it to.
func (a *Applier) SaveTopic(ctx context.Context, id uint64, name string, remove bool) error {
	held, err := a.topics.HoldBound(ctx, id, name)
	if held == nil {
		return err
	}
	defer held.Release()

	never := func(broker.TopicInfo) bool { return false }
	search := a.saving.store.Search(saved.Topic{ID: id, Name: name, Broker: a.saving.broker, IsReplica: never, IsCopy: never,
		Partition: func(int32) (saved.Partition, bool) { return saved.Partition{}, false }}, saved.SaveAll)
	defer search.Close()
	if err := finishSearch(ctx, search, held); err != nil {
		return fmt.Errorf("save the records of topic %s: %w", name, err)
	}

	if !remove {
		return nil
	}
	if err := held.Unbind(ctx); err != nil {
		return fmt.Errorf("delete topic %s on the broker: %w", name, err)
	}
	return a.notes.quarantines.EndTopic(id)
}
