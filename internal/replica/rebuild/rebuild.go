package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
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

var (
	// ErrNotQuarantined is returned when a topic that is not quarantined is rebuilt.
	ErrNotQuarantined = errors.New("partition is not quarantined on this node")
	// ErrNotOpen is returned when this node does not hold a topic or a partition.
	ErrNotOpen = errors.New("partition is not open on this node")
)

// Rebuilder rebuilds the local broker's topics. Any goroutine may call its methods after the applier is open.
type Rebuilder struct {
	*Local
	Context  context.Context // ends when the node stops
	Fetcher  *repair.Fetcher
	Scrubber *repair.Scrubber
	Saved    *saved.Store // gets the records that no other broker has
	Searched saved.Broker // the connections on which those records are read
	// ReadPeer reads the records with which they are compared. It is repair.Fetcher.ReadComplete.
	ReadPeer func(ctx context.Context, tp fsm.TP, from int64) (repair.Stretch, error)

	refills refills
}

// Options say what an operator has allowed a rebuild to do.
type Options struct {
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
func (r *Rebuilder) Rebuild(ctx context.Context, topic uint64, o Options) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer context.AfterFunc(r.Context, func() { cancel(context.Cause(r.Context)) })()
	defer cancel(nil)

	search := r.beginSearch(topic, o)
	if search != nil {
		defer o.Unfinished.Keep(search)
		if err := r.searchUnlocked(ctx, topic, search, o); err != nil {
			return err
		}
	}

	if o.Confirm != nil {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}

	// A conflict may have been found during the search.
	if why := repair.WhyManual(r.Replicas.Conflicts(), topic); why != "" && !o.Requested && !r.Notes.Quarantines.Rebuilding(topic) {
		return errors.New(why)
	}

	held, err := r.holdToRebuild(ctx, topic, o.Force)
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
	if err := r.recreateTopic(ctx, held); err != nil {
		return fmt.Errorf("rebuild topic %s: %w", want.Name, err)
	}
	for _, replica := range r.Replicas.OfTopic(topic) {
		replica.EndQuarantine()
	}
	r.Log.Info("created the topic again on the broker: its partitions are copied from the other nodes' brokers", "topic", want.Name)
	return nil
}

// holdToRebuild locks the name of a topic that may be rebuilt now.
func (r *Rebuilder) holdToRebuild(ctx context.Context, topic uint64, force bool) (*topics.Locked, error) {
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()

	held, err := r.Topics.Hold(ctx, topic)
	if errors.Is(err, topics.ErrDeleted) {
		return nil, ErrNotOpen
	}
	if err != nil {
		return nil, err
	}

	if err := r.checkRebuild(ctx, held, force); err != nil {
		held.Release()
		return nil, err
	}
	return held, nil
}

func (r *Rebuilder) checkRebuild(ctx context.Context, held *topics.Locked, force bool) error {
	topic := held.Open.Topic
	begun := r.Notes.Quarantines.Rebuilding(topic)
	if !begun && len(r.Notes.Quarantines.OfTopic(topic)) == 0 && !slices.ContainsFunc(r.Replicas.OfTopic(topic), isQuarantined) {
		return ErrNotQuarantined
	}

	if err := r.Broker.WaitUp(ctx); err != nil {
		return err
	}
	if !force && !begun {
		if err := held.MayDelete(ctx); err != nil {
			return err
		}
	}
	if err := r.checkpointsPassLost(topic); err != nil {
		return err
	}
	return r.awaitQuarantined(ctx, topic)
}

// recreateTopic deletes the topic on the broker and creates it again. Its quarantined lanes wait.
func (r *Rebuilder) recreateTopic(ctx context.Context, held *topics.Locked) error {
	want := held.Open
	failpoint.Hit(failpoint.RebuildBefore)
	if err := r.Notes.Quarantines.BeginRebuild(want.Topic); err != nil {
		return err
	}
	failpoint.Hit(failpoint.RebuildMarked)
	r.Log.Warn("rebuilding a quarantined topic: its replica on this broker is deleted", "topic", want.Name,
		"quarantined", len(r.Notes.Quarantines.OfTopic(want.Topic)))
	for _, replica := range r.Replicas.OfTopic(want.Topic) {
		replica.ShowRebuilding()
	}
	if err := held.Recreate(ctx); err != nil {
		return err
	}
	failpoint.Hit(failpoint.RebuildCreated)
	err := r.Notes.Quarantines.EndTopic(want.Topic)
	failpoint.Hit(failpoint.RebuildAfter)
	return err
}

// awaitQuarantined waits until every requested quarantine of the topic has begun. Otherwise a lane could quarantine the new
// replica for damage that was found in the old one.
func (r *Rebuilder) awaitQuarantined(ctx context.Context, topic uint64) error {
	isStarting := func(replica repair.Replica) bool {
		_, noted := r.Notes.Quarantines.Get(replica.TP())
		s := replica.Standing()
		if s.Quarantined || s.Closed {
			return false
		}
		return noted || s.Fault != ""
	}
	for range watch.Changes(ctx, r.Changes.Changed) {
		if !slices.ContainsFunc(r.Replicas.OfTopic(topic), isStarting) {
			return nil
		}
	}
	return context.Cause(ctx)
}

func isQuarantined(replica repair.Replica) bool { return replica.Standing().Quarantined }
