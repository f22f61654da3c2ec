package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/saved"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// A rebuild repairs a quarantined replica: the topic is deleted on the local broker and copied from peers. A lock in the
// catalog lets one node at a time rebuild a topic. The rebuild starts only when enough peers have verified their own replicas
// (tally.go). Otherwise the partition stays quarantined, and if too few replicas can become complete, an operator must decide.

const (
	rebuildEvery = 500 * time.Millisecond
	refillEvery  = 2 * time.Second

	minRebuildPause = time.Second
	maxRebuildPause = 30 * time.Second
	// operatorPause is the pause after an attempt that read the whole topic but could not save the records that only this broker
	// has. An operator's request ends the pause.
	operatorPause = 6 * time.Hour
)

// ErrNoDamage rejects a rebuild request for a topic that is not damaged on this node.
var ErrNoDamage = errors.New("the topic has no quarantined partition on this node")

// errNoPeer rejects a rebuild request that would wait for ever. A cluster of one adopts the topic again instead.
var errNoPeer = errors.New("no other broker has a replica to copy: finish or cancel the change of members, and run the command again")

// rebuilder rebuilds the topics that this node has in quarantine.
type rebuilder struct {
	links
	rebuilds rebuilds
}

// rebuilds holds the admin requests and the progress of this node's rebuilds.
type rebuilds struct {
	wake chan struct{} // capacity 1

	mu        sync.Mutex                 // guards the fields below
	requested map[uint64]rebuild.Options // topics that an operator wants rebuilt
	stages    map[uint64]announce.RebuildStatus
}

func newRebuilds() rebuilds {
	return rebuilds{wake: make(chan struct{}, 1), requested: make(map[uint64]rebuild.Options), stages: make(map[uint64]announce.RebuildStatus)}
}

// set stores a stage. It returns whether the stage has changed.
func (r *rebuilds) set(topic uint64, name, stage, reason string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.stages[topic]
	since := time.Now()
	if old.Stage == stage {
		since = old.Since
	}
	r.stages[topic] = announce.RebuildStatus{Topic: name, TopicID: topic, Stage: stage, Reason: reason, Since: since}
	return old.Stage != stage
}

// noteVerifying sets the stage to verifying, unless it is frozen (too few complete replicas). A frozen rebuild stays frozen
// until a peer's response changes.
func (r *rebuilds) noteVerifying(topic uint64, name string) {
	r.mu.Lock()
	frozen := r.stages[topic].Stage == announce.StageFrozen
	r.mu.Unlock()
	if !frozen {
		r.set(topic, name, announce.StageVerifying, "")
	}
}

// showProgress attaches a progress text to a topic's stage. The next call of set clears the text.
func (r *rebuilds) showProgress(topic uint64, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if s, known := r.stages[topic]; known {
		s.Progress = text
		r.stages[topic] = s
	}
}

func (r *rebuilds) forget(topic uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.stages, topic)
	delete(r.requested, topic)
}

func (r *rebuilds) request(topic uint64) (o rebuild.Options, requested bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	o, requested = r.requested[topic]
	return o, requested
}

// Rebuilds reports on the topics that this node is rebuilding or needs to rebuild. It is safe for concurrent use.
func (r *rebuilder) Rebuilds() []announce.RebuildStatus {
	r.rebuilds.mu.Lock()
	defer r.rebuilds.mu.Unlock()
	return slices.SortedFunc(maps.Values(r.rebuilds.stages), func(a, b announce.RebuildStatus) int { return cmp.Compare(a.TopicID, b.TopicID) })
}

// Rebuild requests the rebuild of a topic with quarantined partitions on this node, whatever recovery.rebuild says. Replicas
// whose keys conflict with a peer's are quarantined first. It returns at once; Rebuilds shows the progress. With force one
// complete copy on another node is enough, and a topic with records that Lockstep did not write may be deleted. It is safe for
// concurrent use.
func (r *rebuilder) Rebuild(topic string, o rebuild.Options) error {
	id, damaged := r.applier.QuarantineConflicts(topic)
	for _, d := range r.applier.Damaged() {
		if d.Name == topic && !damaged {
			id = d.Topic
			damaged = true
		}
	}
	if !damaged {
		return fmt.Errorf("rebuild topic %s: %w", topic, ErrNoDamage)
	}
	if len(r.node.WithBroker(r.node.Catalog().Voters())) == 1 {
		return fmt.Errorf("rebuild topic %s: %w", topic, errNoPeer)
	}

	o.Requested = true
	r.rebuilds.mu.Lock()
	r.rebuilds.requested[id] = o
	r.rebuilds.mu.Unlock()
	watch.Signal(r.rebuilds.wake)
	return nil
}

// refillLoop lifts the quarantine of empty or missing replicas, so that they are copied again. That deletes nothing, so it
// needs no lock, no peer and no admin request.
func (r *rebuilder) refillLoop(ctx context.Context) {
	for watch.Pause(ctx, refillEvery) {
		r.endLosses(ctx)
		for _, d := range r.localDamage(r.applier.Damaged()) {
			if err := r.applier.ReleaseEmpty(ctx, d.Topic); err != nil {
				r.log.Debug("cannot tell whether a quarantined replica is empty", "topic", d.Name, "reason", err)
			}
		}
	}
}

// holds reports whether this node hosts a partition's Raft group. It returns true if the group is unknown.
func (r *rebuilder) holds(topic uint64, partition int32) bool {
	g := r.view.GroupOf(topic, partition)
	return g == nil || !r.view.Away(g)
}

// localDamage drops the topics whose damaged partitions are all assigned to other nodes. Their local data is left alone.
func (r *rebuilder) localDamage(all []apply.Damage) []apply.Damage {
	if len(r.node.Placements()) == 0 {
		return all
	}
	return slices.DeleteFunc(all, func(d apply.Damage) bool {
		return !d.Begun && !slices.ContainsFunc(d.Partitions, func(p apply.PartitionStatus) bool { return r.holds(p.TopicID, p.Partition) })
	})
}

// rebuildLocks returns the topics whose rebuild lock this node holds.
func (r *rebuilder) rebuildLocks() map[uint64]*fsm.CatalogTopic {
	out := make(map[uint64]*fsm.CatalogTopic)
	r.node.Catalog().Read(func(g *fsm.Group) {
		for id, node := range g.Catalog.Rebuilds {
			if node == r.cfg.Self {
				out[id] = g.Catalog.Topics[id]
			}
		}
	})
	return out
}

// releaseLocks releases the locks of topics that are complete again, and forgets topics that
// are no longer damaged.
func (r *rebuilder) releaseLocks(ctx context.Context, damaged []apply.Damage) {
	still := make(map[uint64]bool)
	for _, d := range damaged {
		still[d.Topic] = true
	}
	locks := r.rebuildLocks()
	for _, s := range r.Rebuilds() {
		if _, mine := locks[s.TopicID]; !mine && !still[s.TopicID] {
			r.rebuilds.forget(s.TopicID)
		}
	}
	for id, t := range locks {
		if t == nil || still[id] {
			continue
		}
		if incomplete := r.incompletePartitions(t); incomplete > 0 {
			r.rebuilds.set(id, t.Name, announce.StageCopying, fmt.Sprintf("%d of %d partitions are not complete yet", incomplete, t.Opened))
			continue
		}
		if r.releaseLock(ctx, id) {
			r.log.Info("the topic is complete again on this node's broker: released its rebuild lock", "topic", t.Name)
			r.rebuilds.forget(id)
		}
	}
}

// incompletePartitions counts a topic's partitions that this node holds and its broker cannot serve.
func (r *rebuilder) incompletePartitions(t *fsm.CatalogTopic) int {
	n := 0
	for p := range t.Opened {
		if r.holds(t.ID, p) && !r.applier.Ready(fsm.TP{Topic: t.ID, Partition: p}, 0) {
			n++
		}
	}
	return n
}

func (r *rebuilder) releaseLock(ctx context.Context, topic uint64) bool {
	failpoint.Hit(failpoint.RebuildLockReleased)
	return r.submit(ctx, fsm.KindEndRebuild, fsm.EndRebuild{Topic: topic, Node: r.cfg.Self}) == nil
}

// rebuild takes the lock, waits until enough other copies are verified, and rebuilds the topic.
// The lock comes first: otherwise two nodes could delete their copies, each relying on the
// other's. If an attempt fails before the old copy is deleted, the lock is released.
func (r *rebuilder) rebuild(ctx context.Context, d apply.Damage, o rebuild.Options, job *rebuildJob) error {
	if err := r.checkRebuildAllowed(ctx, d); err != nil {
		return err
	}
	if err := r.submit(ctx, fsm.KindTakeRebuild, fsm.TakeRebuild{Topic: d.Topic, Node: r.cfg.Self}); err != nil {
		if ke, ok := errors.AsType[*proxy.KafkaError](err); ok && ke.Code == fsm.CodeBusy {
			r.rebuilds.set(d.Topic, d.Name, announce.StageLock, ke.Message)
			if o.Force {
				return errors.Join(err, r.breakLock(ctx, d))
			}
		}
		return err
	}
	failpoint.Hit(failpoint.RebuildLockTaken)
	if !d.Begun {
		if job.since.IsZero() {
			job.since = time.Now()
		}
		r.rebuilds.noteVerifying(d.Topic, d.Name)
		if err := r.awaitPeersVerified(ctx, d, o.Force, job.since); err != nil {
			return errors.Join(err, r.abandonLock(ctx, d.Topic))
		}
		o.Confirm = func(ctx context.Context) error { return r.awaitPeersVerified(ctx, d, o.Force, job.sinceForDeletion()) }
	}

	r.rebuilds.set(d.Topic, d.Name, announce.StageRemaking, "")
	o.Unfinished = &job.search
	o.Searched = r.searchProgress(d)
	if err := r.applier.Rebuild(ctx, d.Topic, o); err != nil {
		switch {
		case errors.Is(err, topics.ErrNotOurs):
			r.waitForOperator(d, err.Error())
		case errors.Is(err, saved.ErrNeedsOperator):
			r.rebuilds.set(d.Topic, d.Name, announce.StageRequest, err.Error())
			r.log.Warn("a topic with quarantined partitions is waiting for `lockstep rebuild`", "topic", d.Name, "quarantined", len(d.Partitions), "reason", err)
		default:
			r.rebuilds.set(d.Topic, d.Name, announce.StageRemaking, err.Error())
		}
		for _, now := range r.applier.Damaged() {
			if now.Topic == d.Topic && !now.Begun {
				return errors.Join(err, r.abandonLock(ctx, d.Topic))
			}
		}
		return err
	}
	return nil
}

// searchProgress returns a function that shows how far the search for records to save has come.
func (r *rebuilder) searchProgress(d apply.Damage) func(share float64, left time.Duration) {
	return func(share float64, left time.Duration) {
		text := ""
		if share < 1 {
			text = fmt.Sprintf("after a search for records to save: %.0f%%, %s", 100*share, progress.TimeLeft(left.Seconds()))
		}
		r.rebuilds.showProgress(d.Topic, text)
	}
}

// breakLock releases the lock of an unreachable node, at an operator's request. That node may be in the middle
// of a rebuild and never come back. The next attempt takes the lock.
func (r *rebuilder) breakLock(ctx context.Context, d apply.Damage) error {
	var holder int32
	r.node.Catalog().Read(func(g *fsm.Group) { holder = g.Catalog.Rebuilds[d.Topic] })
	announced := r.view.Announcements()
	if holder == 0 || holder == r.cfg.Self || announced[holder] != nil {
		return nil
	}
	if err := r.submit(ctx, fsm.KindEndRebuild, fsm.EndRebuild{Topic: d.Topic, Node: holder}); err != nil {
		return err
	}
	r.log.Warn("broke the rebuild lock of an unreachable node: its replica of the topic may be incomplete", "topic", d.Name, "node", holder)
	return nil
}

func (r *rebuilder) abandonLock(ctx context.Context, topic uint64) error {
	if !r.releaseLock(context.WithoutCancel(ctx), topic) {
		return errors.New("the rebuild lock could not be released yet")
	}
	return nil
}

// waitForOperator notes that the rebuild cannot go on without an operator.
func (r *rebuilder) waitForOperator(d apply.Damage, why string) {
	if r.rebuilds.set(d.Topic, d.Name, announce.StageFrozen, why) {
		r.log.Error("a quarantined topic cannot be rebuilt automatically: check the other nodes' replicas (lockstep verify), and run lockstep rebuild --force if one of them is correct",
			"topic", d.Name, "reason", why)
	}
}
