package topics

import (
	"context"
	"maps"

	"lockstep/internal/broker"
	"lockstep/internal/testkit/mutant"
)

// The log decides what is deleted, so the broker's topics keep everything until they get
// DeleteRecords. That request needs delete in the cleanup policy. It is always there, and so a
// deletion never depends on when a setting reaches the broker.

// withoutRetention returns settings by which a broker deletes nothing by time or size.
func withoutRetention(config map[string]string) map[string]string {
	if mutant.On(mutant.BrokersDelete) {
		return config
	}
	out := map[string]string{}
	maps.Copy(out, config)
	out["retention.ms"], out["retention.bytes"] = "-1", "-1"
	if broker.NamesCompact(config) {
		out["cleanup.policy"] = "compact,delete"
	}
	return out
}

// SetBrokerDeletes says whether the broker shall delete by the topics' retention itself.
func (k *Keeper) SetBrokerDeletes(deletes bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.defaults.brokerDeletes == deletes {
		return
	}
	k.defaults.brokerDeletes = deletes
	if k.defaults.number > 0 || !k.awaitDefaults { // otherwise SetDefaults follows
		k.reconfigureAll()
	}
}

// AwaitConfigured returns when the broker has the newest settings of all its topics.
func (k *Keeper) AwaitConfigured(ctx context.Context) error {
	for {
		k.mu.Lock()
		_, changed := k.configChanged.Changed()
		done := len(k.configuring) == 0 && (k.defaults.number > 0 || !k.awaitDefaults)
		k.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
