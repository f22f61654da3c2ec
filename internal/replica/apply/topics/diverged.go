package topics

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/broker"
)

// A state machine that has diverged may have deleted a topic that exists, or created one that does not.

// Revive undoes the deletion of a topic, so that its lanes use the topic or create it again. It reports whether the Raft log had
// deleted the topic. The topic may still exist on the broker, if the suspension of the LogReader cancelled the deletion in time.
func (k *Keeper) Revive(ctx context.Context, id uint64, name string) (bool, error) {
	k.mu.Lock()
	closed := k.closed[id] // read first, because a deletion clears it after the binding is Gone
	k.mu.Unlock()
	if b, _ := k.bound.Get(id); !closed && !b.Gone {
		return false, nil
	}

	o, err := k.lock(ctx, name, id)
	if err != nil {
		return false, err
	}
	defer o.unlock()

	k.mu.Lock()
	delete(k.closed, id)
	k.mu.Unlock()
	b, _ := k.bound.Get(id)
	if !b.Gone {
		k.log.Warn("keeping a topic on the broker that this node was about to delete by mistake", "topic", name, "topic-id", id)
		return true, nil
	}

	k.log.Warn("creating a topic again that this node deleted by mistake", "topic", name, "topic-id", id)
	return true, k.bind(id, Binding{Name: name, UUID: b.UUID}) // as if the broker had lost it
}

// HoldBound is Hold for a topic that may be absent from every Raft log. It returns nil if the broker's topic of that name is not
// bound to id.
func (k *Keeper) HoldBound(ctx context.Context, id uint64, name string) (*Locked, error) {
	o, err := k.lock(ctx, name, id)
	if err != nil {
		return nil, err
	}

	held := &Locked{Open: &fsm.Open{Topic: id, Name: name}, k: k, owner: o}
	held.binding, held.bound = k.bound.Get(id)
	if !held.bound || held.binding.Gone || held.binding.Name != name {
		o.unlock()
		return nil, nil
	}

	info, err := k.broker.Topic(ctx, name)
	switch {
	case errors.Is(err, broker.ErrNoTopic), err == nil && (info.UUID == held.binding.UUID || held.binding.wasBoundTo(info)):
		return held, nil
	case err != nil:
		err = fmt.Errorf("look the topic up: %w", err)
	}
	o.unlock()
	return nil, err
}

// Unbind deletes the topic on the broker, and forgets that its id was ever used.
func (lk *Locked) Unbind(ctx context.Context) error {
	k := lk.k
	id := lk.Open.Topic
	if err := lk.deleteOnBroker(ctx); err != nil {
		return err
	}
	if err := k.bound.Delete(id); err != nil {
		return err
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.unindex(id, lk.binding)
	k.forget(id)
	delete(k.want, id)
	k.catalog.created = changes.Cursor{}                                // CreateCatalogTopics may have supplied the topic, and must do so again
	lk.owner.newest = slices.Max(append([]uint64{0}, lk.owner.live...)) // the right topic of that name may have a lower id
	return nil
}
