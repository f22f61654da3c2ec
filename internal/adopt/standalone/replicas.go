package standalone

import (
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/changes"
)

// topicCursors follow a topic's two sources of change: the catalog, and the broker's copy of the topic.
type topicCursors struct{ catalog, replicas changes.Cursor }

// changed returns the catalog's entry for each topic that has changed, or nil if the topic is gone or being deleted. If complete is
// false, it returns all topics that exist, and the caller must drop the others.
func (c *topicCursors) changed(node Node, also []uint64) (topics map[uint64]*fsm.CatalogTopic, complete bool) {
	onBroker, brokerComplete := node.ChangedReplicas(&c.replicas)
	topics = make(map[uint64]*fsm.CatalogTopic)
	node.ReadCatalog(func(g *fsm.Group) {
		ids, catalogComplete := g.Catalog.ChangedTopics(&c.catalog)
		complete = brokerComplete && catalogComplete
		if !complete {
			ids = slices.Collect(maps.Keys(g.Catalog.Topics))
		}
		for _, id := range slices.Concat(ids, onBroker, also) {
			topics[id] = nil
			if t := g.Catalog.Topics[id]; t != nil && t.State != fsm.TopicDeleting {
				topics[id] = t
			}
		}
	})
	return topics, complete
}

// replicas is the view of the broker's topics during a turn.
type replicas struct {
	node Node
	seen topicCursors
	// ids has the catalog's topics by name. It is read before the groups are. Otherwise the offsets of a topic that is adopted in
	// between would look like ones that the cluster has deleted.
	ids   map[string]uint64
	names map[uint64]string
}

func newReplicas(node Node) *replicas {
	return &replicas{node: node, ids: make(map[string]uint64), names: make(map[uint64]string)}
}

// update returns the topics that have changed since its last call. If complete is false, any topic may have changed.
func (r *replicas) update() (changed []uint64, complete bool) {
	topics, complete := r.seen.changed(r.node, nil)
	if !complete {
		clear(r.ids)
		clear(r.names)
	}

	// All removals come first, because another topic may have taken the name.
	for id := range topics {
		delete(r.ids, r.names[id])
		delete(r.names, id)
	}
	for id, t := range topics {
		if t != nil {
			r.ids[t.Name] = id
			r.names[id] = t.Name
		}
	}
	return slices.Collect(maps.Keys(topics)), complete
}

// serves reports whether the broker's partition is a replica that this node serves. Any goroutine may call it during a turn.
func (r *replicas) serves(topic string, partition int32) bool {
	id, known := r.ids[topic]
	if !known {
		return false
	}
	_, serves := r.node.Served(fsm.TP{Topic: id, Partition: partition})
	return serves
}
