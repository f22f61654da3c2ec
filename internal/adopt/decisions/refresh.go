package decisions

import (
	"bytes"
	"maps"
	"slices"

	"lockstep/fsm"
)

// offsetsPerRead bounds how long the catalog's next entry waits for a comparison.
const offsetsPerRead = 4096

// findChangedOffsets makes the stored offsets due that differ from the catalog's. Commits wait meanwhile, so it encodes nothing.
func (w *Writer) findChangedOffsets() {
	c := &w.copy
	topics := make(map[string]uint64)
	for keys := range slices.Chunk(slices.Collect(maps.Keys(c.offsets)), offsetsPerRead) {
		w.node.ReadCatalog(func(g *fsm.Group) {
			for _, key := range keys {
				t := g.Catalog.TopicByName(key.topic)
				if t == nil { // it may belong to an earlier cluster
					continue
				}
				topics[key.topic] = t.ID
				if !c.offsets[key].isCommittedIn(g.Catalog, key.group, fsm.TP{Topic: t.ID, Partition: key.partition}) {
					c.makeDue(key)
				}
			}
		})
	}

	uuids := make(map[string][]byte, len(topics))
	for name, id := range topics {
		uuids[name] = w.uuidOf(id)
	}
	for key, o := range c.offsets {
		if uuid, isOurs := uuids[key.topic]; isOurs && !bytes.Equal(uuid, o.UUID) { // the replica was rebuilt
			c.makeDue(key)
		}
	}
}

// isCommittedIn reports whether the catalog has the same offset.
func (o *offset) isCommittedIn(catalog *fsm.Catalog, name string, tp fsm.TP) bool {
	group := catalog.Consumers.Groups[name]
	if group == nil {
		return false
	}
	committed, has := group.Offsets[tp]
	return has && committed.Offset == o.Offset && committed.Metadata == string(o.Metadata)
}

// uuidOf returns offset.UUID for a topic of the catalog.
func (w *Writer) uuidOf(topic uint64) []byte {
	if uuid, exists := w.node.BrokerTopic(topic); exists {
		return uuid[:]
	}
	return nil
}
