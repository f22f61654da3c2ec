package topics

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/failpoint"
)

// ErrDeleted is returned for a topic that the Raft log has deleted.
var ErrDeleted = errors.New("the topic was deleted")

// ErrNotOurs is returned when a rebuild would delete a topic with records that this node did
// not create.
var ErrNotOurs = errors.New("the broker's topic of that name was not created by lockstep")

// forcedRebuild ends a message about a topic that only an operator may replace.
func forcedRebuild(topic string) string { return advice.Next + advice.Rebuild(topic, "--force") }

// nameOwner is the lock of one topic name.
type nameOwner struct {
	busy   chan struct{} // capacity 1: has a token while a goroutine works
	newest uint64        // newest topic that ever had the name
	live   []uint64      // topics of that name in Keeper.live; guarded by Keeper.mu
	users  atomic.Int32  // goroutines that hold or await the lock

	// A holder of the lock that has not changed the broker's topic stores its lookup in passedOn. The next holder, and only that
	// one, finds the lookup in inherited.
	passedOn, inherited lookup
}

// owner returns the lock of a name, and records that topic id has or had it. k.mu is held, or no other goroutine knows k yet.
func (k *Keeper) owner(name string, id uint64) *nameOwner {
	o := k.names[name]
	if o == nil {
		o = &nameOwner{busy: make(chan struct{}, 1)}
		k.names[name] = o
	}
	o.newest = max(o.newest, id)
	return o
}

// lock acquires the lock of a topic name.
func (k *Keeper) lock(ctx context.Context, name string, id uint64) (*nameOwner, error) {
	k.mu.Lock()
	o := k.owner(name, id)
	o.users.Add(1)
	k.mu.Unlock()
	select {
	case o.busy <- struct{}{}:
		return o, nil
	case <-ctx.Done():
		o.users.Add(-1)
		return nil, context.Cause(ctx)
	}
}

func (o *nameOwner) unlock() {
	o.inherited = o.passedOn
	o.passedOn = lookup{}
	<-o.busy
	o.users.Add(-1)
}

// Locked is a topic whose name is locked until Release.
type Locked struct {
	Open *fsm.Open // the topic as committed in the Raft log
	// Absent says that the broker did not list the topic when it was searched for records to save. Recreate then deletes nothing,
	// because a starting broker lists its topics late, and the topic may have unsaved records.
	Absent bool

	k       *Keeper
	owner   *nameOwner
	binding Binding
	bound   bool
	undo    map[string]*string // the config before RefuseWrites
}

// Hold locks a topic's name. It returns ErrDeleted if the topic is gone.
func (k *Keeper) Hold(ctx context.Context, id uint64) (*Locked, error) {
	want := k.Opened(id)
	if want == nil {
		return nil, ErrDeleted
	}
	o, err := k.lock(ctx, want.Name, id)
	if err != nil {
		return nil, err
	}
	h := &Locked{k: k, owner: o}
	h.binding, h.bound = k.bound.Get(id)
	k.mu.Lock()
	defer k.mu.Unlock()
	h.Open = k.want[id]
	// A newer topic of that name exists only if this one was deleted in all Raft groups.
	if h.Open == nil || h.binding.Gone || o.newest > id {
		o.unlock()
		return nil, ErrDeleted
	}
	return h, nil
}

func (lk *Locked) Release() {
	if lk.undo != nil {
		lk.acceptWrites()
	}
	lk.owner.unlock()
}

// MayDelete returns an error unless the broker's topic is empty or this node's replica (now or earlier).
func (lk *Locked) MayDelete(ctx context.Context) error {
	k := lk.k
	want := lk.Open
	info, err := k.broker.Topic(ctx, want.Name)
	switch {
	case errors.Is(err, broker.ErrNoTopic):
		return nil
	case err != nil:
		return fmt.Errorf("look the topic up: %w", err)
	}
	if earlier, err := k.isEarlierReplica(ctx, lk.binding, want, info); earlier || err != nil {
		return err
	}
	if lk.bound {
		if ours, err := k.matchesBinding(ctx, lk.binding, want, info, 0); ours || err != nil {
			return err
		}
	}
	for n := range info.Partitions {
		start, end, err := k.broker.LogEnd(ctx, want.Name, n)
		if err != nil {
			return fmt.Errorf("read the log end offset: %w", err)
		}
		if end > start {
			return fmt.Errorf("topic %q, partition %d: %w, and it holds records%s", want.Name, n, ErrNotOurs, forcedRebuild(want.Name))
		}
	}
	return nil
}

// Recreate deletes the topic on the broker, creates it again and stores its new topic id.
func (lk *Locked) Recreate(ctx context.Context) error {
	if err := lk.deleteOnBroker(ctx); err != nil {
		return err
	}
	failpoint.Hit(failpoint.RebuildDeleted)
	return lk.k.create(ctx, lk.Open.Topic, lk.Open)
}

func (lk *Locked) deleteOnBroker(ctx context.Context) error {
	if err := lk.k.revoke(ctx, lk.Open.Topic); err != nil {
		return err
	}
	if !lk.Absent {
		if err := lk.k.broker.DeleteTopic(ctx, lk.Open.Name); err != nil {
			return err
		}
	}
	lk.undo = nil
	return nil
}
