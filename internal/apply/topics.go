package apply

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/failpoint"
	"lockstep/internal/repair"
	"lockstep/internal/survey"
	"lockstep/internal/watch"
)

// topics keeps the broker's topics as the log says: it creates and extends them when partitions
// are opened, and deletes them when topics are closed. One goroutine at a time works on a name.
// So a topic that is created again under its old name never meets the old one.
type topics struct {
	ctx    context.Context
	broker Broker
	store  *bindings
	log    hclog.Logger
	wg     sync.WaitGroup

	self          int32         // this node's id
	awaitDefaults bool          // SetTopicDefaults will be called
	configSlots   chan struct{} // limits how many topics' settings are changed at the same time

	mu      sync.Mutex // guards what follows
	bound   map[uint64]binding
	want    map[uint64]*fsm.Open // topics that the log opened, with their newest settings
	names   map[string]*nameOwner
	permits map[uint64]*topicPermits

	defaults        brokerDefaults
	compacted       map[uint64]*atomic.Bool // topics whose log may have holes; see compaction.go
	compactedStored map[uint64]bool         // those that are stored

	seenConfigs   map[uint64]seenConfig // settings that the broker was seen to have
	configuring   map[uint64]bool       // topics whose new settings are being sent
	catalogTopics map[uint64]int32      // partition counts that createCatalogTopics has handled
}

// nameOwner serialises the work on one name.
type nameOwner struct {
	busy   chan struct{} // capacity 1: has a token while a goroutine works
	newest uint64        // newest topic that ever had the name
}

func newTopics(ctx context.Context, b Broker, store *bindings, log hclog.Logger) (*topics, error) {
	bound, err := store.all()
	if err != nil {
		return nil, err
	}
	marks, err := readMarks(store)
	if err != nil {
		return nil, err
	}
	noted := make(map[uint64]bool, len(marks))
	for id := range marks {
		noted[id] = true
	}
	t := &topics{ctx: ctx, broker: b, store: store, log: log, bound: bound, compacted: marks, compactedStored: noted,
		configSlots: make(chan struct{}, configuringAtOnce), permits: make(map[uint64]*topicPermits),
		want: make(map[uint64]*fsm.Open), names: make(map[string]*nameOwner),
		seenConfigs: make(map[uint64]seenConfig), configuring: make(map[uint64]bool), catalogTopics: make(map[uint64]int32)}
	for id, v := range bound {
		t.owner(v.Name, id)
	}
	return t, nil
}

func (t *topics) close() error {
	t.wg.Wait()
	return t.store.close()
}

// owner returns the owner of a name, and notes that topic id has or had it. t.mu is held, or no
// other goroutine knows t yet.
func (t *topics) owner(name string, id uint64) *nameOwner {
	o := t.names[name]
	if o == nil {
		o = &nameOwner{busy: make(chan struct{}, 1)}
		t.names[name] = o
	}
	o.newest = max(o.newest, id)
	return o
}

// noteOpened notes that the log opened partitions of a topic or changed its settings. Feeders
// call it.
func (t *topics) noteOpened(o *fsm.Open) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.want[o.Topic]
	t.want[o.Topic] = mergeOpens(old, o)
	t.compactedMarkLocked(o)
	t.owner(o.Name, o.Topic)
	if old != nil && old.Revision < o.Revision {
		t.reconfigure(o.Topic)
	}
}

// remove deletes the broker's copy of a closed topic in the background. It reports whether
// there is anything to delete, and then calls done from another goroutine. If the node stops
// earlier, it reads the close in the log again. Feeders call it.
func (t *topics) remove(c *fsm.Close, done func()) bool {
	t.mu.Lock()
	delete(t.want, c.Topic)
	b, ok := t.bound[c.Topic]
	t.mu.Unlock()
	if ok && b.Gone {
		return false
	}
	t.wg.Go(func() {
		backoff := minBackoff
		for t.ctx.Err() == nil {
			err := t.delete(t.ctx, c.Name, c.Topic)
			if err == nil {
				done()
				return
			}
			t.log.Debug("cannot delete a topic on the broker yet", "topic", c.Name, "error", err)
			if watch.Pause(t.ctx, backoff) {
				backoff = min(2*backoff, maxBackoff)
			}
		}
	})
	return true
}

// removeDeleted deletes bound topics that the catalog has deleted. After a leader's snapshot,
// this node may have skipped the entries that closed them. The feeder of the catalog's group
// calls it.
func (t *topics) removeDeleted(over func(topic uint64) bool) {
	t.mu.Lock()
	var gone []*fsm.Close
	for id, b := range t.bound {
		if !b.Gone && over(id) {
			gone = append(gone, &fsm.Close{Topic: id, Name: b.Name})
		}
	}
	t.mu.Unlock()
	for _, c := range gone {
		t.remove(c, func() {})
	}
}

// lock waits for the exclusive right to work on a name.
func (t *topics) lock(ctx context.Context, name string, id uint64) (*nameOwner, error) {
	t.mu.Lock()
	o := t.owner(name, id)
	t.mu.Unlock()
	select {
	case o.busy <- struct{}{}:
		return o, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (o *nameOwner) unlock() { <-o.busy }

// lookup returns a topic's binding and what the log opened of it.
func (t *topics) lookup(id uint64) (b binding, bound bool, want *fsm.Open) {
	t.mu.Lock()
	defer t.mu.Unlock()
	b, bound = t.bound[id]
	return b, bound, t.want[id]
}

func (t *topics) put(id uint64, b binding) error {
	if err := t.store.put(id, b); err != nil {
		return fmt.Errorf("store the binding of topic %s: %w", b.Name, err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bound[id] = b
	return nil
}

// ensure returns when the broker has the partition, in the bound topic, with a permit to
// append. ErrClosed means that the topic was deleted. A quarantineError means that the broker
// has a foreign topic of that name.
func (t *topics) ensure(ctx context.Context, tp fsm.TP) (*appendPermit, error) {
	_, _, want := t.lookup(tp.Topic)
	if want == nil {
		return nil, ErrClosed
	}
	o, err := t.lock(ctx, want.Name, tp.Topic)
	if err != nil {
		return nil, err
	}
	defer o.unlock()
	b, bound, want := t.lookup(tp.Topic)
	if want == nil || b.Gone || t.newestTopic(o) > tp.Topic {
		return nil, ErrClosed // a newer topic of that name exists only if this one was closed everywhere
	}
	if err := t.deleteOlder(ctx, want.Name, tp.Topic); err != nil {
		return nil, err
	}
	info, err := t.broker.Topic(ctx, want.Name)
	if err == nil && bound {
		bound, err = t.isBound(ctx, b, want, info, tp.Partition)
	}
	switch {
	case errors.Is(err, broker.ErrNoTopic):
		err = t.createAgain(ctx, tp.Topic, bound, want)
	case err != nil:
		err = fmt.Errorf("look the topic up: %w", err)
	case !bound:
		err = t.takeOver(ctx, tp.Topic, want)
	default:
		if err = t.extend(ctx, info, want); err == nil {
			err = t.configure(ctx, want)
		}
	}
	if err != nil {
		return nil, err
	}
	return t.permit(tp.Topic), nil
}

// createAgain creates a topic that the broker lacks.
func (t *topics) createAgain(ctx context.Context, id uint64, bound bool, want *fsm.Open) error {
	if bound {
		t.log.Warn("the broker lost a topic: creating it again", "topic", want.Name)
	}
	if err := t.revoke(ctx, id); err != nil {
		return err
	}
	return t.create(ctx, id, want)
}

func (t *topics) newestTopic(o *nameOwner) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return o.newest
}

func (t *topics) extend(ctx context.Context, info broker.TopicInfo, want *fsm.Open) error {
	if info.Partitions >= want.Total {
		return nil
	}
	if err := t.broker.ExtendTopic(ctx, want.Name, want.Total); err != nil {
		return fmt.Errorf("extend the topic to %d partitions: %w", want.Total, err)
	}
	return nil
}

// create creates the topic on the broker, then binds it. A crash in between leaves an empty
// topic, which takeOver replaces.
func (t *topics) create(ctx context.Context, id uint64, want *fsm.Open) error {
	failpoint.Hit(failpoint.TopicCreateBefore)
	config, defaults, _ := t.configOf(want)
	if broker.NamesCompact(config) {
		if err := t.noteCompacted(want); err != nil {
			return err
		}
	}
	info, err := t.broker.CreateTopic(ctx, want.Name, want.Total, config)
	if err != nil {
		return fmt.Errorf("create the topic: %w", err)
	}
	failpoint.Hit(failpoint.TopicCreateAfter)
	if err := t.put(id, binding{Name: want.Name, UUID: info.UUID, HasCleanupPolicy: setsCleanupPolicy(config)}); err != nil {
		return err
	}
	failpoint.Hit(failpoint.TopicBindAfter)
	t.noteConfigSeen(want, defaults)
	t.sendNewerConfig(id, want.Revision, defaults)
	t.log.Info("created topic on the broker", "topic", want.Name, "topic-id", id, "partitions", info.Partitions)
	return nil
}

// takeOver handles a topic on the broker that is not bound. It replaces an empty one, and does
// not touch one with records.
func (t *topics) takeOver(ctx context.Context, id uint64, want *fsm.Open) error {
	if err := t.revoke(ctx, id); err != nil {
		return err
	}
	info, err := t.broker.Topic(ctx, want.Name)
	if err != nil {
		return fmt.Errorf("look the topic up: %w", err)
	}
	ends := make([]int64, info.Partitions)
	for n := range info.Partitions {
		if _, ends[n], err = t.broker.LogEnd(ctx, want.Name, n); err != nil {
			return fmt.Errorf("read the log end offset: %w", err)
		}
	}
	if done, err := t.takeAdopted(ctx, id, want, info, ends); done || err != nil {
		return err
	}
	if survey.HasRecords(ends) {
		return repair.CauseForeign.Errorf("the broker already has a topic %q that lockstep did not create, and it holds records: move it away or delete it on that broker, then restart this node", want.Name)
	}
	t.log.Info("replacing an empty topic that lockstep did not create", "topic", want.Name)
	if err := t.broker.DeleteTopic(ctx, want.Name); err != nil {
		return fmt.Errorf("delete the empty topic: %w", err)
	}
	return t.create(ctx, id, want)
}

// deleteOlder deletes earlier topics of the same name. The name is locked.
func (t *topics) deleteOlder(ctx context.Context, name string, id uint64) error {
	t.mu.Lock()
	var older []uint64
	for o, b := range t.bound {
		if o < id && b.Name == name && !b.Gone {
			older = append(older, o)
		}
	}
	t.mu.Unlock()
	for _, o := range older {
		if err := t.deleteLocked(ctx, name, o); err != nil {
			return err
		}
	}
	return nil
}

// delete deletes the broker's topic that id is bound to, unless another topic has the name now.
func (t *topics) delete(ctx context.Context, name string, id uint64) error {
	o, err := t.lock(ctx, name, id)
	if err != nil {
		return err
	}
	defer o.unlock()
	return t.deleteLocked(ctx, name, id)
}

func (t *topics) deleteLocked(ctx context.Context, name string, id uint64) error {
	b, bound, _ := t.lookup(id)
	switch {
	case bound && b.Gone:
		return nil
	case !bound: // never created here, and it must not be when the log is read again
		return t.put(id, binding{Name: name, Gone: true})
	}
	if err := t.revoke(ctx, id); err != nil {
		return err
	}
	if err := t.broker.WaitUp(ctx); err != nil {
		return err
	}
	info, err := t.broker.Topic(ctx, name)
	missing := errors.Is(err, broker.ErrNoTopic) // or not listed yet; deleting a missing topic is no error
	switch {
	case err != nil && !missing:
		return fmt.Errorf("look the topic up: %w", err)
	case missing || info.UUID == b.UUID:
		failpoint.Hit(failpoint.TopicDeleteBefore)
		if err := t.broker.DeleteTopic(ctx, name); err != nil {
			return fmt.Errorf("delete the topic: %w", err)
		}
		failpoint.Hit(failpoint.TopicDeleteAfter)
		t.log.Info("deleted topic on the broker", "topic", name, "topic-id", id)
	}
	b.Gone = true
	return t.put(id, b)
}
