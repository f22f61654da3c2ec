package standalone

import "lockstep/fsm"

// replicas is the view of the broker's topics at one version of the topics.
type replicas struct {
	node    Node
	version uint64
	// ids has the catalog's topics by name. It is read before the groups are. Otherwise the offsets of a topic that is adopted in
	// between would look like ones that the cluster has deleted.
	ids map[string]uint64
}

func readReplicas(node Node, version uint64) *replicas {
	r := &replicas{node: node, version: version, ids: make(map[string]uint64)}
	node.ReadCatalog(func(g *fsm.Group) {
		for id, t := range g.Catalog.Topics {
			if t.State != fsm.TopicDeleting {
				r.ids[t.Name] = id
			}
		}
	})
	return r
}

// serves reports whether the broker's partition is a replica that this node serves. Any goroutine may call it.
func (r *replicas) serves(topic string, partition int32) bool {
	id, known := r.ids[topic]
	if !known {
		return false
	}
	_, serves := r.node.Served(fsm.TP{Topic: id, Partition: partition})
	return serves
}
