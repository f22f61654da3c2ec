package topics

import (
	"cmp"
	"context"
	"maps"
	"math"

	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
)

// The Raft log decides what is deleted, so the broker's topics keep everything until they get DeleteRecords. That request needs
// delete in cleanup.policy, so the policy always includes it: a deletion never waits for a config change.

// withoutRetention returns config with retention by time and by size turned off.
func withoutRetention(config map[string]string) map[string]string {
	out := map[string]string{}
	maps.Copy(out, config)
	out[kafkaconfig.RetentionMs] = "-1"
	out[kafkaconfig.RetentionBytes] = "-1"
	if broker.NamesCompact(config) {
		out[kafkaconfig.CleanupPolicy] = "compact,delete"
	}
	return out
}

// SetBrokerDeletes says whether the broker enforces the topics' retention itself.
func (k *Keeper) SetBrokerDeletes(deletes bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.defaults.brokerDeletes == deletes {
		return
	}
	k.defaults.brokerDeletes = deletes
	for _, f := range k.configs.freeing {
		watch.Signal(f.needed)
	}
	if k.defaults.number > 0 || !k.defaults.awaited { // otherwise SetDefaults follows
		k.reconfigureAll()
	}
}

// AwaitConfigured returns when the broker has the newest settings of all its topics.
func (k *Keeper) AwaitConfigured(ctx context.Context) error {
	fewest := math.MaxInt
	for range watch.Changes(ctx, k.configs.changed.Changed) {
		k.mu.Lock()
		left := len(k.configs.sending) + len(k.configs.freeing)
		done := left == 0 && (k.defaults.number > 0 || !k.defaults.awaited)
		k.mu.Unlock()
		if done {
			return nil
		}
		if left < fewest {
			fewest = left
			stall.Progress(ctx)
		}
	}
	return context.Cause(ctx)
}

// SettingsAwaited returns nil if appends to a topic may proceed. They must wait while the broker's config could delete the
// records, or compact records that the committed config keeps. The channel is closed when that may have changed.
func (k *Keeper) SettingsAwaited(id uint64) <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	if f := cmp.Or(k.configs.freeing[id], k.configs.handedBack[id]); f != nil {
		watch.Signal(f.needed)
		return f.over
	}
	want := k.want[id]
	mark := k.compacted[id]
	if want == nil || mark == nil || !mark.Load() {
		return nil
	}
	if s, seen := k.configs.seen[id]; seen && s.has(want.Revision, k.defaults.number) {
		return nil
	}
	// Until the defaults are known no settings are sent. A compacted topic with an unchanged config need not wait.
	if k.defaults.awaited && k.defaults.number == 0 && k.live[id].Revision >= want.Revision && broker.NamesCompact(want.Config) {
		return nil
	}
	_, changed := k.configs.changed.Changed()
	return changed
}
