package topics

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/apply/store"
)

// If a topic's cleanup.policy includes compact, each broker removes records by itself. The log then has offset gaps for ever,
// even if the policy changes later, and its hash is unknown. Each node records that in a per-topic flag, the mark. It is stored
// before the broker is told to compact, and when a log that may have gaps is copied from a peer.
//
// A data loss that an operator accepted also leaves gaps. The mark then says that the only gaps are the lost ranges in the
// catalog, until the topic is compacted.

// gapMarks are the stored marks, and their kinds.
type gapMarks struct {
	storing  sync.RWMutex               // held while a mark is stored; shared by NoteCompacted, which always stores true
	stored   *store.Table[fsm.TP, bool] // under partition 0; true: compacted; false: only lost ranges
	onlyLost map[uint64]bool            // marked topics that were never compacted; guarded by the Keeper's mu
}

// CompactedMark returns a topic's mark. Once cleanup.policy has included compact, the mark stays set.
func (k *Keeper) CompactedMark(o *fsm.Open) *atomic.Bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.compactedMarkLocked(o)
}

func (k *Keeper) compactedMarkLocked(o *fsm.Open) *atomic.Bool {
	m := k.compacted[o.Topic]
	if m == nil {
		m = new(atomic.Bool)
		k.compacted[o.Topic] = m
	}
	if broker.NamesCompact(o.Config) {
		m.Store(true)
		delete(k.gaps.onlyLost, o.Topic)
	}
	return m
}

// NoteCompacted notes that the broker's copy of a topic may have offset gaps from now on.
func (k *Keeper) NoteCompacted(o *fsm.Open) error {
	k.gaps.storing.RLock()
	defer k.gaps.storing.RUnlock()
	k.mu.Lock()
	k.compactedMarkLocked(o).Store(true)
	delete(k.gaps.onlyLost, o.Topic)
	k.mu.Unlock()
	if stored, _ := k.gaps.stored.Get(fsm.TP{Topic: o.Topic}); stored {
		return nil
	}
	if err := k.gaps.stored.PutTogether(fsm.TP{Topic: o.Topic}, true); err != nil {
		return fmt.Errorf("store that topic %s is compacted: %w", o.Name, err)
	}
	return nil
}

// NoteLost notes that the broker's copy of a topic may have offset gaps where offsets were lost.
func (k *Keeper) NoteLost(o *fsm.Open) error {
	k.gaps.storing.Lock()
	defer k.gaps.storing.Unlock()
	mark := k.CompactedMark(o)
	if mark.Load() {
		return nil
	}
	if err := k.gaps.stored.Put(fsm.TP{Topic: o.Topic}, false); err != nil {
		return fmt.Errorf("store that topic %s has lost offsets: %w", o.Name, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !mark.Swap(true) { // compaction may have been enabled meanwhile
		k.gaps.onlyLost[o.Topic] = true
	}
	return nil
}

// OnlyLost reports whether a topic counts as compacted only because offsets were lost.
func (k *Keeper) OnlyLost(topic uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.gaps.onlyLost[topic]
}

// compactedBefore reports whether the broker may have compacted its copy because of its own
// default, before the topic was adopted or got a cleanup policy.
func (k *Keeper) compactedBefore(o *fsm.Open) bool {
	b, _ := k.bound.Get(o.Topic)
	k.mu.Lock()
	defer k.mu.Unlock()
	return !b.HasCleanupPolicy && !setsCleanupPolicy(o.Config) && broker.NamesCompact(k.defaults.own)
}

func setsCleanupPolicy(config map[string]string) bool {
	_, set := config[kafkaconfig.CleanupPolicy]
	return set
}

// noteConfigSent stores which settings the broker's topic got. The name is locked.
func (k *Keeper) noteConfigSent(o *fsm.Open, config map[string]string) error {
	old, bound := k.bound.Get(o.Topic)
	b := old
	b.HasCleanupPolicy = setsCleanupPolicy(config)
	b.Revision = o.Revision
	if !bound || b.HasCleanupPolicy == old.HasCleanupPolicy && b.Revision == old.Revision {
		return nil
	}
	return k.bind(o.Topic, b)
}

// Compacted reports whether the local broker's copy of a topic may have offset gaps, or placeholder batches in them.
func (k *Keeper) Compacted(topic uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	m := k.compacted[topic]
	return m != nil && m.Load()
}

// MayHaveFillers reports whether the local replica may have fillers above its log start: the topic is
// compacted, has the gap of a recovery, or was adopted with transactions.
func (k *Keeper) MayHaveFillers(topic uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	m := k.compacted[topic]
	o := k.want[topic]
	if m != nil && m.Load() {
		return true
	}
	return o != nil && (o.HasGap || o.Adopted != nil && o.Adopted.Transactions)
}

// CompactsNow reports whether a topic's config enables compaction, and when the broker was seen to have that config (or zero).
func (k *Keeper) CompactsNow(id uint64) (compacts bool, since time.Time) {
	want := k.Opened(id)
	if want == nil {
		return false, time.Time{}
	}
	config, defaults, known := k.configOf(want)
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.configs.seen[id]; known && s.has(want.Revision, defaults) {
		since = s.at
	}
	return broker.NamesCompact(config), since
}
