package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/fsm/changes"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
)

// Before a broker runs without Lockstep, its topics get the user's configs back. Under those it may reject or rewrite a
// committed batch, so appends are blocked until Lockstep's configs are restored, as in emptied.go.

// OwnSettings is a broker that can be given a topic's own settings.
type OwnSettings interface {
	SetOwnTopicConfig(ctx context.Context, name string, own map[string]string) (refused []string, err error)
}

// idleWithin is how long all topics together are given to finish the writes that are under way.
const idleWithin = 2 * time.Second

// HandBack gives the broker's topics their own settings. idle reports whether no batch is on its way to a topic; it must not
// call the keeper. HandBack returns the topics that stayed busy.
func (k *Keeper) HandBack(ctx context.Context, b OwnSettings, idle func(topic uint64) bool) (busy []string, err error) {
	k.mu.Lock()
	live := maps.Clone(k.live)
	k.mu.Unlock()
	var mu sync.Mutex
	var all errgroup.Group
	late := time.Now().Add(idleWithin)
	for id, binding := range live {
		all.Go(func() error {
			done, err := k.handBack(ctx, b, id, idle)
			for !done && err == nil && time.Now().Before(late) && watch.Pause(ctx, minBackoff) {
				done, err = k.handBack(ctx, b, id, idle)
			}
			if errors.Is(err, ErrDeleted) || errors.Is(err, broker.ErrNoTopic) {
				return nil
			}
			if err == nil {
				stall.Progress(ctx)
			}
			mu.Lock()
			defer mu.Unlock()
			if !done && err == nil {
				busy = append(busy, binding.Name)
			}
			return err
		})
	}
	err = all.Wait()
	slices.Sort(busy)
	return busy, err
}

func (k *Keeper) handBack(ctx context.Context, b OwnSettings, id uint64, idle func(uint64) bool) (done bool, err error) {
	h, err := k.Hold(ctx, id)
	if err != nil {
		return false, err
	}
	defer h.Release()
	binding := h.binding
	if info, err := k.broker.Topic(ctx, binding.Name); err != nil || info.UUID != binding.UUID {
		return true, err // a different topic has the name now
	}
	k.mu.Lock()
	f := k.configs.handedBack[id]
	own := k.defaults.ownSettings(h.Open.Config)
	again := f != nil
	if !again && k.configs.freeing[id] == nil && idle(id) {
		f = newAppendBlock()
		k.configs.handedBack[id] = f
	}
	k.mu.Unlock()
	if f == nil || again && !binding.HandedBack { // busy, or restoreLockstepConfig is running
		return false, nil
	}
	if !again {
		k.wg.Go(func() {
			select {
			case <-f.needed:
				k.restoreLockstepConfig(id)
			case <-k.ctx.Done(): // the next Open resumes this
			}
		})
		binding.HandedBack = true
		if err := k.bind(id, binding); err != nil {
			return false, err
		}
	}
	refused, err := b.SetOwnTopicConfig(ctx, binding.Name, own)
	if len(refused) > 0 {
		k.log.Warn("the broker refuses some of a topic's own settings", "topic", binding.Name, "settings", refused)
	}
	return true, err
}

// OwnSettings returns the id of the broker's topic, and the settings that HandBack would give it if it had this config. They are nil
// while the defaults are unknown.
func (k *Keeper) OwnSettings(id uint64, config map[string]string) (uuid [16]byte, own map[string]string, exists bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	binding, exists := k.live[id]
	if k.defaults.awaited && k.defaults.number == 0 {
		return binding.UUID, nil, exists
	}
	return binding.UUID, k.defaults.ownSettings(config), exists
}

// ChangedSettings returns the topics whose binding has been stored again since a cursor, so that OwnSettings may differ. That includes
// every topic that was created again on the broker. After a change of the defaults, complete is false. See changes.Journal.Since.
func (k *Keeper) ChangedSettings(seen *changes.Cursor) (ids []uint64, complete bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.derived.changed.Since(seen)
}

// ownSettings returns a topic's settings, and the cluster's defaults where the broker's differ.
func (d *brokerDefaults) ownSettings(config map[string]string) map[string]string {
	own := make(map[string]string)
	for name, value := range d.all {
		if broker.PassedOn(name) && d.own[name] != value {
			own[name] = value
		}
	}
	maps.Copy(own, config)
	delete(own, kafkaconfig.InheritedPolicy)
	if own[kafkaconfig.MinInSyncReplicas] != "1" { // a single broker may refuse every write with more
		delete(own, kafkaconfig.MinInSyncReplicas)
	}
	return own
}

// restoreLockstepConfig restores Lockstep's config on the broker's topic, and unblocks appends.
func (k *Keeper) restoreLockstepConfig(id uint64) {
	if !k.retry(k.ctx, func() error { return k.configureAgain(id) }, "cannot restore lockstep's settings on a topic yet", "topic-id", id) ||
		!watch.Pause(k.ctx, settingDelay) {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	close(k.configs.handedBack[id].over)
	delete(k.configs.handedBack, id)
}

func (k *Keeper) configureAgain(id uint64) error {
	if err := k.broker.WaitUp(k.ctx); err != nil {
		return err
	}
	if b, _ := k.bound.Get(id); b.Gone {
		return nil
	}
	h, err := k.Hold(k.ctx, id) // after a restart it fails until the Raft log's replay reaches the topic
	if err != nil {
		return err
	}
	defer h.Release()
	info, err := k.broker.Topic(k.ctx, h.binding.Name)
	if err == nil && info.UUID == h.binding.UUID {
		err = k.applyConfigUntilVisible(h)
	}
	if err != nil && !errors.Is(err, broker.ErrNoTopic) {
		return err
	}
	b, _ := k.bound.Get(id)
	b.HandedBack = false
	return k.bind(id, b)
}

// applyConfigUntilVisible sends Lockstep's settings until DescribeConfigs shows them: the broker confirms a change before it
// takes effect.
func (k *Keeper) applyConfigUntilVisible(h *Locked) error {
	if h.Open.Revision < h.binding.Revision {
		return errors.New("the raft log is being replayed, and contains newer settings")
	}
	for attempt := range showAttempts {
		changed, _, known, err := k.applyConfig(k.ctx, h.Open)
		if err == nil && !known {
			err = fmt.Errorf("the defaults of topic %s are not known yet", h.Open.Name)
		}
		if err != nil || !changed {
			return err
		}
		watch.Pause(k.ctx, minBackoff<<attempt)
	}
	return nil // this broker never accepts some of the settings
}

// showAttempts is how often applyConfigUntilVisible polls, which takes about five seconds in all.
const showAttempts = 8

// WithFillers counts the topics that may have fillers above their log start.
func (k *Keeper) WithFillers() (n int) {
	k.mu.Lock()
	ids := slices.Collect(maps.Keys(k.live))
	k.mu.Unlock()
	for _, id := range ids {
		if k.MayHaveFillers(id) {
			n++
		}
	}
	return n
}
