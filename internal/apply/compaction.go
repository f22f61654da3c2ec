package apply

import (
	"fmt"
	"maps"
	"sync/atomic"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// If a topic's cleanup.policy names compact, each broker removes records by itself. The log
// then has holes for ever, even if the policy changes later, and its hash is unknown. Each node
// has its own mark that says so. It is stored before the broker is told to compact, and when a
// log that may have holes is copied from a peer.

// compactedBucket has the marks, under partition 0 of each topic.
var compactedBucket = []byte("compacted")

// readMarks reads the stored marks.
func readMarks(store *bindings) (map[uint64]*atomic.Bool, error) {
	noted, err := notesOf[bool](store, compactedBucket)
	if err != nil {
		return nil, fmt.Errorf("read which topics were compacted: %w", err)
	}
	marks := make(map[uint64]*atomic.Bool, len(noted))
	for tp := range noted {
		marks[tp.Topic] = new(atomic.Bool)
		marks[tp.Topic].Store(true)
	}
	return marks, nil
}

// compactedMark returns the mark of a topic. Once the topic's settings name compact, it stays
// set. Any goroutine may call it.
func (t *topics) compactedMark(o *fsm.Open) *atomic.Bool {
	if t == nil { // tests have lanes without topics
		m := new(atomic.Bool)
		m.Store(broker.NamesCompact(o.Config))
		return m
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.compactedMarkLocked(o)
}

func (t *topics) compactedMarkLocked(o *fsm.Open) *atomic.Bool {
	m := t.compacted[o.Topic]
	if m == nil {
		m = new(atomic.Bool)
		t.compacted[o.Topic] = m
	}
	if broker.NamesCompact(o.Config) {
		m.Store(true)
	}
	return m
}

// noteCompacted notes that the broker's copy of a topic may have holes from now on. Any
// goroutine may call it.
func (t *topics) noteCompacted(o *fsm.Open) error {
	t.compactedMark(o).Store(true)
	t.mu.Lock()
	noted := t.compactedStored[o.Topic]
	t.mu.Unlock()
	if noted {
		return nil
	}
	if err := t.store.note(compactedBucket, fsm.TP{Topic: o.Topic}, true); err != nil {
		return fmt.Errorf("store that topic %s is compacted: %w", o.Name, err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.compactedStored[o.Topic] = true
	return nil
}

// compactedBefore reports whether the broker may have compacted its copy because of its own
// default, before the topic was adopted or got a cleanup policy.
func (t *topics) compactedBefore(o *fsm.Open) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.bound[o.Topic].HasCleanupPolicy && !setsCleanupPolicy(o.Config) && broker.NamesCompact(t.defaults.own)
}

func setsCleanupPolicy(config map[string]string) bool {
	_, set := config["cleanup.policy"]
	return set
}

// noteCleanupPolicy stores whether the broker's topic got a cleanup policy of its own. The name
// is locked.
func (t *topics) noteCleanupPolicy(id uint64, config map[string]string) error {
	b, bound, _ := t.lookup(id)
	if !bound || b.HasCleanupPolicy == setsCleanupPolicy(config) {
		return nil
	}
	b.HasCleanupPolicy = !b.HasCleanupPolicy
	return t.put(id, b)
}

// Compacted reports whether the local broker's copy of a topic may have holes or fillers. Any
// goroutine may call it after Open.
func (a *Applier) Compacted(topic uint64) bool {
	a.topics.mu.Lock()
	defer a.topics.mu.Unlock()
	m := a.topics.compacted[topic]
	return m != nil && m.Load()
}

// brokerDefaults are the settings of topics that do not set them.
type brokerDefaults struct {
	own    map[string]string // on the local broker
	all    map[string]string // in the cluster
	number uint64            // counts the changes; 0: unknown yet
}

// SetTopicDefaults sets the defaults of topic settings: own are the local broker's, all are the
// cluster's. The broker's topics get the cluster's where they differ. Any goroutine may call it
// after Open. The maps are never modified.
func (a *Applier) SetTopicDefaults(own, all map[string]string) {
	t := a.topics
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.defaults.number > 0 && maps.Equal(t.defaults.own, own) && maps.Equal(t.defaults.all, all) {
		return
	}
	t.defaults = brokerDefaults{own, all, t.defaults.number + 1}
	for id := range t.want {
		t.reconfigure(id)
	}
}

// configOf returns the settings that the broker's topic shall have, and the number of the
// defaults that they use; known is false if the defaults are not known yet. The cleanup policy
// is always set, so that the broker begins to compact only when this node knows it. Other
// settings are set if the broker's own default differs.
func (t *topics) configOf(o *fsm.Open) (config map[string]string, number uint64, known bool) {
	t.mu.Lock()
	d := t.defaults
	t.mu.Unlock()
	if !t.awaitDefaults {
		return o.Config, 0, true
	}
	config = maps.Clone(o.Config)
	if config == nil {
		config = make(map[string]string)
	}
	for name, value := range d.all {
		if _, set := o.Config[name]; !set && broker.PassedOn(name) && (d.own[name] != value || broker.NeedsSetting(name, value)) {
			config[name] = value
		}
	}
	if _, set := config["cleanup.policy"]; !set && d.number == 0 {
		config["cleanup.policy"] = "" // until the defaults are known, nothing is deleted
	}
	return config, d.number, d.number > 0
}
