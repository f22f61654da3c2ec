package standalone

import (
	"encoding/hex"
	"maps"

	"lockstep/fsm"
)

// topicRecords has the record that the broker is to have for each of its topics. Only those of changed topics are encoded again.
type topicRecords struct {
	seen topicCursors
	// Every record depends on defaults and seed.
	defaults map[string]string
	seed     fsm.TopicSeed

	keys    map[uint64]string // by the catalog's id
	want    map[string][]byte // nil for the keys in unknown
	unknown map[string]bool   // the topics whose configs are not known yet
}

func newTopicRecords() topicRecords {
	return topicRecords{keys: make(map[uint64]string), want: make(map[string][]byte), unknown: make(map[string]bool)}
}

// update returns the keys whose records may have changed or are gone, and whether any topic has changed.
func (r *topicRecords) update(node Node, logs *logNotes) (keys []string, topicsChanged bool) {
	defaults := node.Defaults()
	var seed fsm.TopicSeed
	node.ReadCatalog(func(g *fsm.Group) { seed = g.Catalog.TopicSeed })
	if seed != r.seed || !maps.Equal(defaults, r.defaults) {
		r.seen = topicCursors{}
	}
	r.defaults = defaults
	r.seed = seed

	topics, complete := r.seen.changed(node, logs.update(node))
	// All removals come first, because another topic may have taken the name.
	for id := range topics {
		keys = r.remove(id, keys)
	}
	if !complete {
		for id := range r.keys {
			keys = r.remove(id, keys)
		}
	}
	for _, t := range topics {
		if t != nil && r.add(node, logs, t) {
			keys = append(keys, r.keys[t.ID])
		}
	}
	return keys, len(topics) > 0 || !complete
}

// remove appends the key of the record that it has removed, if there was one.
func (r *topicRecords) remove(id uint64, keys []string) []string {
	key, had := r.keys[id]
	if !had {
		return keys
	}
	delete(r.keys, id)
	delete(r.want, key)
	delete(r.unknown, key)
	return append(keys, key)
}

// add reports whether the broker has the topic.
func (r *topicRecords) add(node Node, logs *logNotes, t *fsm.CatalogTopic) bool {
	replica, exists := node.Replica(t.ID, t.Config)
	if !exists {
		return false
	}
	key := topicPrefix + t.Name
	r.keys[t.ID] = key
	if replica.Config == nil {
		r.want[key] = nil
		r.unknown[key] = true
		return true
	}

	id := t.KafkaID(r.seed)
	uuid := hex.EncodeToString(replica.UUID[:])
	r.want[key] = encode(Topic{UUID: uuid, Config: replica.Config, Epoch: t.HighestEpoch(0),
		KafkaID: hex.EncodeToString(id[:]), Declared: t.Config, Factor: t.ShownFactor(), Inherited: inherited(node.Defaults(), t.Config),
		Reserved: logs.reservedEnds(t, uuid), Rate: logs.rates[t.ID]})
	return true
}
