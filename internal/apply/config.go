package apply

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/watch"
)

// configAgain is how long settings that the broker had are not checked again when a lane
// attaches. The broker may come back from an old backup.
const configAgain = 10 * time.Second

// seenConfig says when the broker was seen to have a topic's settings, and of which revision.
type seenConfig struct {
	revision uint64
	defaults uint64 // number of the defaults; see configOf
	at       time.Time
}

// has reports whether the broker had these settings or newer ones.
func (s seenConfig) has(revision, defaults uint64) bool {
	return s.revision >= revision && s.defaults >= defaults
}

// configuringAtOnce is how many topics' settings are changed at the same time. A change of the
// brokers' defaults affects all topics.
const configuringAtOnce = 8

// mergeOpens merges what several groups' logs say of one topic. Each learns of more partitions
// and newer settings at its own time.
func mergeOpens(old, o *fsm.Open) *fsm.Open {
	if old == nil {
		return o
	}
	merged := *o
	merged.Total = max(old.Total, o.Total)
	if old.Revision > o.Revision {
		merged.Config, merged.Revision = old.Config, old.Revision
	}
	return &merged
}

// configure gives the broker's topic the committed settings. An operator may have changed them
// directly. The name is locked, and the topic is bound.
func (t *topics) configure(ctx context.Context, want *fsm.Open) error {
	t.mu.Lock()
	s, number := t.seenConfigs[want.Topic], t.defaults.number
	t.mu.Unlock()
	if s.has(want.Revision, number) && time.Since(s.at) < configAgain {
		return nil
	}
	changed, defaults, known, err := t.applyConfig(ctx, want)
	if err != nil || !known {
		return err
	}
	if changed {
		t.log.Info("changed the topic's settings on the broker", "topic", want.Name, "topic-id", want.Topic, "revision", want.Revision)
	}
	t.noteConfigSeen(want, defaults)
	return nil
}

// applyConfig sends the topic's settings to the broker. While the cluster's defaults are
// unknown, the broker's settings stay.
func (t *topics) applyConfig(ctx context.Context, want *fsm.Open) (changed bool, defaults uint64, known bool, err error) {
	config, defaults, known := t.configOf(want)
	if broker.NamesCompact(config) || t.compactedMark(want).Load() || t.compactedBefore(want) {
		if err := t.noteCompacted(want); err != nil {
			return false, 0, known, err
		}
	}
	if !known {
		return false, 0, false, nil
	}
	changed, err = t.broker.EnsureTopicConfig(ctx, want.Name, config)
	if err != nil {
		return false, 0, true, fmt.Errorf("set the topic's configuration: %w", err)
	}
	return changed, defaults, true, t.noteCleanupPolicy(want.Topic, config)
}

// noteConfigSeen notes that the broker has a topic's settings, with these defaults.
func (t *topics) noteConfigSeen(want *fsm.Open, defaults uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.seenConfigs[want.Topic] = seenConfig{want.Revision, defaults, time.Now()}
}

// reconfigure sends new settings to the broker in the background, until it has them. If the
// broker lacks the topic, it gets them when the topic is created. t.mu is held.
func (t *topics) reconfigure(id uint64) {
	if t.configuring[id] {
		return // the running one will send the newest settings
	}
	t.configuring[id] = true
	t.wg.Go(func() {
		backoff := minBackoff
		for t.ctx.Err() == nil {
			err := t.reconfigureOnce(t.ctx, id)
			if t.configDone(id, err == nil) {
				return
			}
			if err == nil {
				continue // newer settings came meanwhile
			}
			t.log.Debug("cannot change a topic's settings on the broker yet", "topic-id", id, "error", err)
			if watch.Pause(t.ctx, backoff) {
				backoff = min(2*backoff, maxBackoff)
			}
		}
	})
}

// sendNewerConfig sends settings that changed while the topic was being created. reconfigure
// found no topic then.
func (t *topics) sendNewerConfig(id, revision, defaults uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if want := t.want[id]; want != nil && (want.Revision > revision || t.defaults.number > defaults) {
		t.reconfigure(id)
	}
}

// configDone reports whether the broker has a topic's newest settings, or needs none.
func (t *topics) configDone(id uint64, done bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	want := t.want[id]
	b, bound := t.bound[id]
	later := t.awaitDefaults && t.defaults.number == 0 // SetTopicDefaults will reconfigure the topic
	if want == nil || !bound || b.Gone || done && (later || t.seenConfigs[id].has(want.Revision, t.defaults.number)) {
		delete(t.configuring, id)
		return true
	}
	return false
}

func (t *topics) reconfigureOnce(ctx context.Context, id uint64) error {
	_, bound, want := t.lookup(id)
	if want == nil || !bound {
		return nil
	}
	if err := t.broker.WaitUp(ctx); err != nil {
		return err
	}
	select {
	case t.configSlots <- struct{}{}:
		defer func() { <-t.configSlots }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	t.mu.Lock()
	number := t.defaults.number
	t.mu.Unlock()
	o, err := t.lock(ctx, want.Name, id)
	if err != nil {
		return err
	}
	defer o.unlock()
	b, bound, want := t.lookup(id)
	if want == nil || !bound || b.Gone {
		return nil
	}
	info, err := t.broker.Topic(ctx, want.Name)
	switch {
	case errors.Is(err, broker.ErrNoTopic), err == nil && info.UUID != b.UUID:
		t.noteConfigSeen(want, number) // it gets these settings when it is created again
		return nil
	case err != nil:
		return fmt.Errorf("look the topic up: %w", err)
	}
	return t.configure(ctx, want)
}
