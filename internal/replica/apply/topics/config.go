package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/watch"
)

// configCacheTTL is how long a verified topic config is cached. After that a partition that reconnects checks it again, because
// the broker may have been restored from an old backup.
const configCacheTTL = 10 * time.Second

// seenConfig says when the broker was seen to have a topic's settings, and of which revision.
type seenConfig struct {
	revision uint64
	defaults uint64 // version of the defaults; see brokerDefaults.number
	at       time.Time
}

// has reports whether the broker had these settings or newer ones.
func (s seenConfig) has(revision, defaults uint64) bool {
	return s.revision >= revision && s.defaults >= defaults
}

// configProgress says which settings the broker has. The keeper's mu guards it.
type configProgress struct {
	seen       map[uint64]seenConfig
	sending    map[uint64]bool         // topics whose new settings are being sent
	handedBack map[uint64]*appendBlock // topics that have the user's config on the broker; see handback.go
	freeing    map[uint64]*appendBlock // topics whose config lets the broker remove their last segments; see emptied.go
	changed    watch.Index
}

func (c *configProgress) noteChange() { c.changed.Set(c.changed.Get() + 1) }

// MergeOpens merges two Raft groups' descriptions of a topic. Groups learn of new partitions and configs at different times.
func MergeOpens(old, o *fsm.Open) *fsm.Open {
	if old == nil {
		return o
	}
	merged := *o
	merged.Total = max(old.Total, o.Total)
	merged.HasGap = old.HasGap || o.HasGap
	if old.Revision > o.Revision {
		merged.Config = old.Config
		merged.Revision = old.Revision
	}
	return &merged
}

// configure gives the broker's topic the committed settings. An operator may have changed them
// directly. The name is locked, and the topic is bound.
func (k *Keeper) configure(ctx context.Context, want *fsm.Open) error {
	k.mu.Lock()
	s := k.configs.seen[want.Topic]
	number := k.defaults.number
	handedBack := k.configs.handedBack[want.Topic]
	k.mu.Unlock()
	if s.has(want.Revision, number) && (handedBack != nil || time.Since(s.at) < configCacheTTL) {
		return nil
	}
	if handedBack != nil { // the cluster is still in use, so restore Lockstep's config
		watch.Signal(handedBack.needed)
	}
	if b, _ := k.bound.Get(want.Topic); want.Revision < b.Revision {
		k.noteConfigSeen(want, number) // replaying the Raft log: a newer config follows
		return nil
	}
	changed, defaults, known, err := k.applyConfig(ctx, want)
	if err != nil || !known {
		return err
	}
	if changed {
		k.log.Info("changed the topic's settings on the broker", "topic", want.Name, "topic-id", want.Topic, "revision", want.Revision)
	}
	k.noteConfigSeen(want, defaults)
	return nil
}

// applyConfig sends the topic's settings to the broker. While the cluster's defaults are
// unknown, the broker's settings stay.
func (k *Keeper) applyConfig(ctx context.Context, want *fsm.Open) (changed bool, defaults uint64, known bool, err error) {
	config, defaults, known := k.configOf(want)
	if broker.NamesCompact(config) || k.CompactedMark(want).Load() && !k.OnlyLost(want.Topic) || k.compactedBefore(want) {
		if err := k.NoteCompacted(want); err != nil {
			return false, 0, known, err
		}
	}
	if !known {
		return false, 0, false, nil
	}
	changed, err = k.broker.EnsureTopicConfig(ctx, want.Name, config)
	if err != nil {
		return false, 0, true, fmt.Errorf("set the topic's configuration: %w", err)
	}
	return changed, defaults, true, k.noteConfigSent(want, config)
}

// noteConfigSeen notes that the broker has a topic's settings, with these defaults.
func (k *Keeper) noteConfigSeen(want *fsm.Open, defaults uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.configs.seen[want.Topic] = seenConfig{want.Revision, defaults, time.Now()}
	k.configs.noteChange()
}

// reconfigure sends new settings to the broker in the background, and retries until the broker has them. If the topic does not
// exist on the broker yet, it gets the settings when it is created. k.mu is held.
func (k *Keeper) reconfigure(id uint64) {
	if k.configs.sending[id] {
		return // the running goroutine will send the newest settings
	}
	k.configs.sending[id] = true
	try := func() error {
		for { // newer settings may come meanwhile
			err := k.reconfigureOnce(k.ctx, id)
			if k.configDone(id, err == nil) {
				return nil
			}
			if err != nil || k.ctx.Err() != nil {
				return err
			}
		}
	}
	k.wg.Go(func() { k.retry(k.ctx, try, "cannot change a topic's settings on the broker yet", "topic-id", id) })
}

// sendNewerConfig sends settings that changed while the topic was being created. reconfigure skipped them, as the topic did not
// exist yet.
func (k *Keeper) sendNewerConfig(id, revision, defaults uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if want := k.want[id]; want != nil && (want.Revision > revision || k.defaults.number > defaults) {
		k.reconfigure(id)
	}
}

// configDone reports whether the broker has a topic's newest settings, or needs none.
func (k *Keeper) configDone(id uint64, done bool) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	want := k.want[id]
	b, bound := k.bound.Get(id)
	later := k.defaults.awaited && k.defaults.number == 0 // SetDefaults will reconfigure the topic
	needsNone := want == nil || !bound || b.Gone
	if needsNone || done && (later || k.configs.seen[id].has(want.Revision, k.defaults.number)) {
		delete(k.configs.sending, id)
		k.configs.noteChange()
		return true
	}
	return false
}

func (k *Keeper) reconfigureOnce(ctx context.Context, id uint64) error {
	want := k.Opened(id)
	if want == nil || !k.bound.Has(id) {
		return nil
	}
	if err := k.broker.WaitUp(ctx); err != nil {
		return err
	}
	k.mu.Lock()
	number := k.defaults.number
	k.mu.Unlock()
	o, err := k.lock(ctx, want.Name, id)
	if err != nil {
		return err
	}
	defer o.unlock()
	b, bound := k.bound.Get(id)
	if want = k.Opened(id); want == nil || !bound || b.Gone {
		return nil
	}
	info, err := k.broker.Topic(ctx, want.Name)
	switch {
	case errors.Is(err, broker.ErrNoTopic), err == nil && info.UUID != b.UUID:
		k.noteConfigSeen(want, number) // it gets these settings when it is created again
		return nil
	case err != nil:
		return fmt.Errorf("look the topic up: %w", err)
	}
	return k.configure(ctx, want)
}

// brokerDefaults are the settings of topics that do not set them.
type brokerDefaults struct {
	own    map[string]string // on the local broker
	all    map[string]string // in the cluster
	number uint64            // counts the changes; 0: unknown yet

	awaited       bool // Config.AwaitDefaults
	brokerDeletes bool // see SetBrokerDeletes
}

// SetDefaults sets the defaults of topic settings: own are the local broker's, all are the cluster's. Where they differ, the
// cluster's are set on each topic. The maps are never modified.
func (k *Keeper) SetDefaults(own, all map[string]string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.defaults.number > 0 && maps.Equal(k.defaults.own, own) && maps.Equal(k.defaults.all, all) {
		return
	}
	k.defaults.own = own
	k.defaults.all = all
	k.reconfigureAll()
}

// reconfigureAll sends all topics' configs again after the defaults changed. k.mu is held.
func (k *Keeper) reconfigureAll() {
	k.defaults.number++
	k.derived.changed.Reset()
	k.configs.noteChange()
	for id := range k.want {
		k.reconfigure(id)
	}
}

// configOf returns the desired config of the broker's topic, and the version of the defaults used; known is false if the
// defaults are not known yet.
func (k *Keeper) configOf(o *fsm.Open) (config map[string]string, number uint64, known bool) {
	k.mu.Lock()
	d := k.defaults
	k.mu.Unlock()
	config = o.Config
	if d.awaited {
		config = d.complete(config)
	}
	if !d.brokerDeletes {
		config = withoutRetention(config)
	}
	return config, d.number, d.number > 0 || !d.awaited
}

// complete adds the cluster's defaults to a topic's settings. The cleanup policy is always set, so
// that the broker begins to compact only when this node knows it. Other settings are set if the
// broker's own default differs.
func (d *brokerDefaults) complete(own map[string]string) map[string]string {
	config := make(map[string]string)
	maps.Copy(config, own)
	for name, value := range d.all {
		if _, set := own[name]; !set && broker.PassedOn(name) && (d.own[name] != value || broker.NeedsSetting(name, value)) {
			config[name] = value
		}
	}
	if _, set := config[kafkaconfig.CleanupPolicy]; !set && d.number == 0 {
		config[kafkaconfig.CleanupPolicy] = "" // until the defaults are known, nothing is deleted
	}
	return config
}
