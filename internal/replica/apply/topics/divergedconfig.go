package topics

import (
	"context"
	"fmt"
	"maps"

	"lockstep/fsm"
)

// The Keeper normally ignores a config with a lower revision than the stored one, because it assumes that the Raft log is being
// replayed. A config that only a diverged state machine has applied would therefore stay in force, unless the stored revision is
// lowered.

// RestoreConfig makes a topic's confirmed config the newest one that the keeper knows, and has the broker checked against it in
// the background. confirmed returns the newest config that the trusted state machines have at the time of its call, or nil.
func (k *Keeper) RestoreConfig(ctx context.Context, id uint64, name string, confirmed func() *fsm.Open) error {
	b, _ := k.bound.Get(id)
	want := k.Opened(id)
	if right := confirmed(); right != nil && (b.Revision > right.Revision || contradicts(want, right)) {
		if err := k.replaceConfig(ctx, id, name, confirmed); err != nil {
			return err
		}
	}

	// Even if the keeper has the right config, the broker may have a wrong one with the same revision.
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.configs.seen, id)
	if k.want[id] != nil {
		k.reconfigure(id)
	}
	return nil
}

// contradicts reports whether a config is neither the confirmed one nor an earlier revision.
func contradicts(o, confirmed *fsm.Open) bool {
	return o != nil && (o.Revision > confirmed.Revision || o.Revision == confirmed.Revision && !maps.Equal(o.Config, confirmed.Config))
}

// replaceConfig locks the name, so that no config is on its way to the broker while the stored revision is lowered.
func (k *Keeper) replaceConfig(ctx context.Context, id uint64, name string, confirmed func() *fsm.Open) error {
	o, err := k.lock(ctx, name, id)
	if err != nil {
		return err
	}
	defer o.unlock()

	want := k.Opened(id) // read first: a state machine is never behind the reader of its log
	right := confirmed()
	if right == nil {
		return nil
	}
	if contradicts(want, right) && !k.swapConfig(want, right) {
		return fmt.Errorf("topic %s has changed while its config was being restored: the repair tries again", name)
	}

	b, _ := k.bound.Get(id)
	if b.Gone || b.Revision <= right.Revision {
		return nil
	}
	b.Revision = right.Revision
	return k.bind(id, b)
}

// swapConfig gives a topic another config, unless its description is no longer old. It reports whether it has done so.
func (k *Keeper) swapConfig(old, right *fsm.Open) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.want[old.Topic] != old {
		return false
	}

	restored := *old
	restored.Config = right.Config
	restored.Revision = right.Revision
	k.want[old.Topic] = &restored
	k.compactedMarkLocked(&restored)
	return true
}
