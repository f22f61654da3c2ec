package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/saved"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
)

// A rebuild deletes a topic on this broker and creates it again, because a broker's log cannot be truncated. The topic's lanes
// then copy everything from a peer. This is safe only while the other replicas are complete, which the caller ensures while it
// holds the topic's rebuild lock in the catalog.
//
// The table shows what a node finds if it crashes at each step. The mark is the stored flag that a rebuild has begun.
//
//	before the mark       the quarantine; this node may still have the rebuild lock
//	records saved         the quarantine; the next attempt saves the records again, and replaces their files
//	mark written          the quarantine and the mark: the old copy may be deleted; the rebuild runs again
//	topic deleted         as above, and a binding without a topic. Lanes that were not quarantined create
//	                      the topic again (path wiped); the rebuild deletes it again
//	topic created, bound  the quarantine and the mark: the empty topic is deleted and created once more
//	quarantine deleted    the lanes connect to an empty topic and copy; then the rebuild lock ends

// holdTimeout ends an attempt whose broker is down, so that the rebuild lock is free for other nodes.
const holdTimeout = time.Minute

// Damage is a topic with quarantined partitions on this node.
type Damage struct {
	Topic      uint64
	Name       string
	Partitions []PartitionStatus // quarantined
	Begun      bool              // a rebuild began, so the old replica may be gone
	Conflict   string            // why the rebuild needs an operator's request; empty if it does not
}

// Damaged lists the topics with quarantined partitions or an unfinished rebuild. Any goroutine
// may call it after Open.
func (a *Applier) Damaged() []Damage {
	a.mu.RLock()
	by := make(map[uint64]*Damage)
	for tp, l := range a.lanes {
		begun := a.notes.quarantines.Rebuilding(tp.Topic)
		_, offline := l.status()
		quarantined := offline != nil && State(offline.State).quarantined()
		if !quarantined && !begun {
			continue
		}
		d := by[tp.Topic]
		if d == nil {
			d = &Damage{Topic: tp.Topic, Name: l.name, Begun: begun}
			by[tp.Topic] = d
		}
		if quarantined {
			d.Partitions = append(d.Partitions, *offline)
		}
	}
	a.mu.RUnlock()
	out := make([]Damage, 0, len(by))
	for _, d := range by {
		d.Conflict = a.conflictOf(d.Topic)
		slices.SortFunc(d.Partitions, func(a, b PartitionStatus) int { return cmp.Compare(a.Partition, b.Partition) })
		out = append(out, *d)
	}
	slices.SortFunc(out, func(a, b Damage) int { return cmp.Compare(a.Topic, b.Topic) })
	return out
}

// RebuildOptions say what an operator has allowed a rebuild to do.
type RebuildOptions struct {
	Requested bool // by an operator, so records are saved beyond recovery.save_bytes
	Force     bool // also replace a non-empty topic that this node did not create
	Discard   bool // do not save the records that no other broker has

	// Confirm checks the other replicas once more, because the search for those records may have taken hours. It may be nil.
	Confirm func(context.Context) error
	// Unfinished keeps the search state of a failed call, so that the next call with the same options resumes it. It may be nil.
	Unfinished *saved.Unfinished
	// Searched is told the progress of the search. It may be nil.
	Searched func(share float64, left time.Duration)
}

// Rebuild deletes the local broker's replica of a topic, so that its partitions are copied from the other nodes' brokers. It first
// saves the records that no other broker has. It returns once the new topic's id is stored, before any copying, and may be called
// again after an error. The caller holds the topic's rebuild lock (fsm.TakeRebuild), and has checked that the other replicas are
// complete.
func (a *Applier) Rebuild(ctx context.Context, topic uint64, o RebuildOptions) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer context.AfterFunc(a.ctx, func() { cancel(ErrClosed) })()
	defer cancel(nil)

	search := a.beginSearch(topic, o)
	if search != nil {
		defer o.Unfinished.Keep(search)
		if err := a.searchUnlocked(ctx, topic, search, o); err != nil {
			return err
		}
	}

	if o.Confirm != nil {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}

	// A conflict may have been found during the search.
	if why := a.conflictOf(topic); why != "" && !o.Requested && !a.notes.quarantines.Rebuilding(topic) {
		return errors.New(why)
	}

	held, err := a.holdToRebuild(ctx, topic, o.Force)
	if err != nil {
		return err
	}
	defer held.Release()

	if search != nil {
		if err := finishSearch(ctx, search, held); err != nil {
			return err
		}
	}

	want := held.Open
	if err := a.recreateTopic(ctx, held); err != nil {
		return fmt.Errorf("rebuild topic %s: %w", want.Name, err)
	}
	for _, l := range a.lanesOf(topic) {
		l.endQuarantine()
	}
	a.log.Info("created the topic again on the broker: its partitions are copied from the other nodes' brokers", "topic", want.Name)
	return nil
}

// holdToRebuild locks the name of a topic that may be rebuilt now.
func (a *Applier) holdToRebuild(ctx context.Context, topic uint64, force bool) (*topics.Locked, error) {
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()

	held, err := a.topics.Hold(ctx, topic)
	if errors.Is(err, topics.ErrDeleted) {
		return nil, ErrNotOpen
	}
	if err != nil {
		return nil, err
	}

	if err := a.checkRebuild(ctx, held, force); err != nil {
		held.Release()
		return nil, err
	}
	return held, nil
}

func (a *Applier) checkRebuild(ctx context.Context, held *topics.Locked, force bool) error {
	topic := held.Open.Topic
	begun := a.notes.quarantines.Rebuilding(topic)
	if !begun && len(a.notes.quarantines.OfTopic(topic)) == 0 && !slices.ContainsFunc(a.lanesOf(topic), (*lane).isQuarantined) {
		return ErrNotQuarantined
	}

	if err := a.cfg.Broker.WaitUp(ctx); err != nil {
		return err
	}
	if !force && !begun {
		if err := held.MayDelete(ctx); err != nil {
			return err
		}
	}
	if err := a.checkpointsPassLost(topic); err != nil {
		return err
	}
	return a.awaitQuarantined(ctx, topic)
}

// recreateTopic deletes the topic on the broker and creates it again. Its quarantined lanes wait.
func (a *Applier) recreateTopic(ctx context.Context, held *topics.Locked) error {
	want := held.Open
	failpoint.Hit(failpoint.RebuildBefore)
	if err := a.notes.quarantines.BeginRebuild(want.Topic); err != nil {
		return err
	}
	failpoint.Hit(failpoint.RebuildMarked)
	a.log.Warn("rebuilding a quarantined topic: its replica on this broker is deleted", "topic", want.Name,
		"quarantined", len(a.notes.quarantines.OfTopic(want.Topic)))
	for _, l := range a.lanesOf(want.Topic) {
		l.showRebuilding()
	}
	if err := held.Recreate(ctx); err != nil {
		return err
	}
	failpoint.Hit(failpoint.RebuildCreated)
	err := a.notes.quarantines.EndTopic(want.Topic)
	failpoint.Hit(failpoint.RebuildAfter)
	return err
}

// awaitQuarantined waits until every requested quarantine of the topic has begun. Otherwise a lane could quarantine the new
// replica for damage that was found in the old one.
func (a *Applier) awaitQuarantined(ctx context.Context, topic uint64) error {
	for range watch.Changes(ctx, a.changes.Changed) {
		starting := 0
		for _, l := range a.lanesOf(topic) {
			_, noted := a.notes.quarantines.Get(l.tp)
			l.mu.Lock()
			at := l.shown.state.inactive()
			if !at && (noted || l.quarantine.pending != "") {
				starting++
			}
			l.mu.Unlock()
		}
		if starting == 0 {
			return nil
		}
	}
	return context.Cause(ctx)
}
