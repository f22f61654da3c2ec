// Package topics creates, extends, configures and deletes the local broker's topics as the Raft logs dictate. In this package, a
// log "opens" a partition when it creates it, and "closes" the partition when it deletes it. A binding records which topic on the
// broker belongs to which topic of the catalog.
//
// An append names its topic only by name, so a late append for a deleted topic could reach a new topic of the same name. Two
// rules prevent this. Only one goroutine at a time works on a topic name (hold.go). A partition's worker appends only while it
// holds a permit, and a topic is deleted or created again only after all permits have been returned (permits.go).
package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/replica/repair"
	"lockstep/internal/segment/staging"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
)

// Broker is the local broker. Any goroutine may call its methods.
type Broker interface {
	// WaitUp returns when the broker is reachable.
	WaitUp(ctx context.Context) error
	LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error)
	LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error)
	Topic(ctx context.Context, name string) (broker.TopicInfo, error)
	CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error)
	ExtendTopic(ctx context.Context, name string, total int32) error
	DeleteTopic(ctx context.Context, name string) error
	AlterConfig(ctx context.Context, kind kmsg.ConfigResourceType, name string, config map[string]*string) error
	OwnTopicConfig(ctx context.Context, name string) (map[string]string, error)
	// EnsureTopicConfig gives the topic the settings that CreateTopic would give it. It reports
	// whether the topic had others.
	EnsureTopicConfig(ctx context.Context, name string, config map[string]string) (changed bool, err error)
}

// Config of a Keeper.
type Config struct {
	Self   int32 // this node's id
	Broker Broker
	// Segments has the files from which topics are created. nil: there are none.
	Segments *staging.Area
	// AwaitDefaults says that SetDefaults will be called. Until then no settings are changed, and a
	// new topic without a cleanup policy deletes nothing.
	AwaitDefaults bool
	// Notes returns what is known about the partitions of a bound topic. It must not call the keeper. nil: nothing is.
	Notes  func(topic uint64, b Binding) map[int32]ReplicaNotes
	Logger hclog.Logger
}

// Keeper reconciles the broker's topics with the Raft logs. Any goroutine may call its methods.
type Keeper struct {
	ctx      context.Context
	broker   Broker
	segments *staging.Area
	log      hclog.Logger
	wg       sync.WaitGroup
	changing *changeTurns

	self int32

	bound storedBindings
	gaps  gapMarks

	mu        sync.Mutex           // guards what follows
	want      map[uint64]*fsm.Open // topics that the log opened, with their newest settings
	closed    map[uint64]bool      // topics that the log closed, and whose binding is not Gone yet
	names     map[string]*nameOwner
	permits   map[uint64]*topicPermits
	live      map[uint64]Binding // the bindings that are not Gone
	derived   bindingIndex
	defaults  brokerDefaults
	compacted map[uint64]*atomic.Bool // topics whose log may have offset gaps; see compaction.go

	configs configProgress
	catalog catalogProgress
}

// New returns a keeper that has no topics until Open.
func New(cfg Config) *Keeper {
	return &Keeper{broker: cfg.Broker, segments: cfg.Segments, log: cfg.Logger, self: cfg.Self,
		changing: newChangeTurns(),
		bound:    storedBindings{notesOf: cfg.Notes},
		defaults: brokerDefaults{awaited: cfg.AwaitDefaults},
		permits:  make(map[uint64]*topicPermits), catalog: newCatalogProgress(), closed: make(map[uint64]bool),
		want: make(map[uint64]*fsm.Open), names: make(map[string]*nameOwner), compacted: make(map[uint64]*atomic.Bool),
		live: make(map[uint64]Binding), derived: newBindingIndex(), gaps: gapMarks{onlyLost: make(map[uint64]bool)},
		configs: configProgress{seen: make(map[uint64]seenConfig), sending: make(map[uint64]bool), handedBack: make(map[uint64]*appendBlock),
			freeing: make(map[uint64]*appendBlock)}}
}

// Open reads the stored bindings (catalog topic to broker topic id). Work in the background ends with the context.
func (k *Keeper) Open(ctx context.Context, file *store.File) (err error) {
	k.ctx = ctx
	if k.bound.Table, err = store.OpenTable[uint64](file, "bindings", store.JSON[Binding]()); err != nil {
		return err
	}
	if k.gaps.stored, err = store.OpenTable[fsm.TP](file, "compacted", store.JSON[bool]()); err != nil {
		return err
	}
	pruned := &k.bound.pruned
	pruned.keep = keptGone
	if pruned.ranges, err = store.OpenTable[uint64](file, "pruned", store.JSON[idRanges]()); err != nil {
		return err
	}
	all := maps.Collect(k.bound.All())
	for _, id := range slices.Sorted(maps.Keys(all)) { // in this order, index only appends to withUUID
		b := all[id]
		pruned.lastDeletion.Store(max(pruned.lastDeletion.Load(), b.Deletion))
		k.index(id, b)
	}
	for tp, compacted := range k.gaps.stored.All() {
		if !compacted {
			k.gaps.onlyLost[tp.Topic] = true
		}
		k.compacted[tp.Topic] = new(atomic.Bool)
		k.compacted[tp.Topic].Store(true)
	}
	k.prune()

	k.mu.Lock()
	defer k.mu.Unlock()
	for id, b := range k.live {
		if b.Freeing {
			k.configs.freeing[id] = newAppendBlock()
			k.wg.Go(func() { k.endFreeing(id, b.Name, b.Freed) })
		}
		if b.HandedBack {
			k.configs.handedBack[id] = newAppendBlock()
			k.wg.Go(func() { k.restoreLockstepConfig(id) })
		}
	}
	return nil
}

// Wait waits for the background work to end. Cancel the context of Open first.
func (k *Keeper) Wait() { k.wg.Wait() }

// Pauses of retry.
const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
)

// retry calls try until it succeeds, and logs each error. It reports false if ctx ends first.
func (k *Keeper) retry(ctx context.Context, try func() error, message string, args ...any) bool {
	for range watch.Retries(ctx, minBackoff, maxBackoff) {
		if ctx.Err() != nil {
			break
		}
		err := try()
		if err == nil {
			return true
		}
		k.log.With(args...).Debug(message, "error", err)
	}
	return false
}

// NoteOpened notes that the log opened partitions of a topic or changed its settings. The Raft log readers call it.
func (k *Keeper) NoteOpened(o *fsm.Open) {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.want[o.Topic]
	k.want[o.Topic] = MergeOpens(old, o)
	k.compactedMarkLocked(o)
	k.owner(o.Name, o.Topic)
	if old != nil && old.Revision < o.Revision {
		k.reconfigure(o.Topic)
	}
}

// Opened returns a topic with its newest settings, nil if the log has not opened it or closed it.
func (k *Keeper) Opened(id uint64) *fsm.Open {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.want[id]
}

// Ensure returns when the broker has the partition, in the bound topic, with a permit to
// append. A repair.QuarantineError means that the broker has a foreign topic of that name.
func (k *Keeper) Ensure(ctx context.Context, tp fsm.TP) (*Permit, error) {
	called := time.Now()
	h, err := k.Hold(ctx, tp.Topic)
	if err != nil {
		return nil, err
	}
	defer h.Release()
	b := h.binding
	bound := h.bound
	want := h.Open
	if b.Released {
		return nil, errReleased
	}
	if err := k.deleteOlder(ctx, want.Name, tp.Topic); err != nil {
		return nil, err
	}
	found, err := h.lookUp(ctx, called)
	info := found.info
	if err == nil && bound {
		bound, err = k.matchesBinding(ctx, b, want, info, tp.Partition)
	}
	switch {
	case errors.Is(err, broker.ErrNoTopic):
		err = k.createAgain(ctx, tp.Topic, bound, want)
	case err != nil:
		err = fmt.Errorf("look the topic up: %w", err)
	case !bound && k.wasLoaded(tp.Topic, info):
		err = k.createAgain(ctx, tp.Topic, false, want)
	case !bound:
		err = k.handleUnbound(ctx, tp.Topic, want)
	default:
		if err = k.extend(ctx, info, want); err == nil {
			err = k.configure(ctx, want)
		}
		if err == nil {
			err = k.forgetLoaded(tp.Topic, info)
		}
		if err == nil && info.Partitions >= want.Total {
			h.owner.passedOn = found
		}
	}
	if err != nil {
		return nil, err
	}
	return k.permit(tp.Topic), nil
}

// createAgain creates a topic that does not exist on the broker.
func (k *Keeper) createAgain(ctx context.Context, id uint64, bound bool, want *fsm.Open) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	if bound {
		k.log.Warn("the broker lost a topic: creating it again", "topic", want.Name)
	}
	if err := k.revoke(ctx, id); err != nil {
		return err
	}
	return k.create(ctx, id, want)
}

func (k *Keeper) extend(ctx context.Context, info broker.TopicInfo, want *fsm.Open) error {
	if info.Partitions >= want.Total {
		return nil
	}
	if err := k.broker.ExtendTopic(ctx, want.Name, want.Total); err != nil {
		return fmt.Errorf("extend the topic to %d partitions: %w", want.Total, err)
	}
	return nil
}

// createGrace is how long a creation continues after its caller has given up. Deleting a topic cancels the lane that creates it,
// and the broker creates it all the same. Without its id in a binding, nothing would delete it.
const createGrace = 10 * time.Second

// create creates the topic on the broker, then binds it. A crash in between leaves an empty
// topic, which handleUnbound replaces.
func (k *Keeper) create(ctx context.Context, id uint64, want *fsm.Open) error {
	endTurn, err := k.changing.take(ctx, id)
	if err != nil {
		return err
	}
	defer endTurn()

	failpoint.Hit(failpoint.TopicCreateBefore)
	config, defaults, _ := k.configOf(want)
	if broker.NamesCompact(config) {
		if err := k.NoteCompacted(want); err != nil {
			return err
		}
	}

	creating, stop := watch.WithGrace(ctx, createGrace)
	defer stop()
	unregister := context.AfterFunc(k.ctx, stop) // a node that stops does not wait
	defer unregister()

	info, err := k.createOnBroker(creating, want, config)
	if err != nil {
		return fmt.Errorf("create the topic: %w", err)
	}
	failpoint.Hit(failpoint.TopicCreateAfter)
	if err := k.bind(id, Binding{Name: want.Name, UUID: info.UUID, HasCleanupPolicy: setsCleanupPolicy(config), Revision: want.Revision}); err != nil {
		return err
	}
	failpoint.Hit(failpoint.TopicBindAfter)
	k.noteConfigSeen(want, defaults)
	k.sendNewerConfig(id, want.Revision, defaults)
	k.log.Info("created topic on the broker", "topic", want.Name, "topic-id", id, "partitions", info.Partitions)
	return k.forgetLoaded(id, info)
}

// handleUnbound handles a topic on the broker that is not bound. It replaces an empty topic. A topic with records is left alone,
// unless it is an earlier replica, or an adoption selected or discarded it.
func (k *Keeper) handleUnbound(ctx context.Context, id uint64, want *fsm.Open) error {
	if err := k.revoke(ctx, id); err != nil {
		return err
	}
	info, err := k.broker.Topic(ctx, want.Name)
	if err != nil {
		return fmt.Errorf("look the topic up: %w", err)
	}
	ends, err := k.logEnds(ctx, want.Name, info.Partitions)
	if err != nil {
		return err
	}
	b, bound := k.bound.Get(id)
	if !bound && k.isSource(want, info, ends) { // a topic that is adopted again may once have belonged to a deleted topic
		return k.bindExisting(ctx, id, want, info, ends)
	}
	if earlier, err := k.isEarlierReplica(ctx, b, want, info); err != nil {
		return err
	} else if earlier && foreigntopics.HasRecords(ends) {
		if b.wasBoundTo(info) {
			return k.bindAgain(ctx, b, want, info)
		}
		return repair.CauseDivergent.Errorf(hasEarlierTopic + ", from before the topic was deleted and created again")
	}
	if done, err := k.handleAdopted(ctx, id, want, info, ends); done || err != nil {
		return err
	}
	if foreigntopics.HasRecords(ends) {
		return repair.CauseForeign.Errorf(hasForeignTopic+"%q that lockstep did not create, and it holds records%s", want.Name, forcedRebuild(want.Name))
	}
	k.logReplaced(ctx, info)
	if err := k.broker.DeleteTopic(ctx, want.Name); err != nil {
		return fmt.Errorf("delete the empty topic: %w", err)
	}
	return k.create(ctx, id, want)
}

// logReplaced logs the partition count and settings of a replaced empty topic, so that an operator can set them again.
// One partition without settings is what a consumer's auto-creation leaves behind.
func (k *Keeper) logReplaced(ctx context.Context, info broker.TopicInfo) {
	level := hclog.Info
	args := []any{"topic", info.Name, "partitions", info.Partitions}
	own, err := k.broker.OwnTopicConfig(ctx, info.Name)
	args = append(args, "settings", own)
	if err != nil {
		args = append(args, "error", err)
	}
	if info.Partitions > 1 || len(own) > 0 || err != nil {
		level = hclog.Warn
	}
	k.log.Log(level, "replacing an empty topic that lockstep did not create", args...)
}
