package coordinator

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"io"
	"slices"

	"lockstep/fsm"
)

// Topics holds the catalog's topics. The exported fields are never modified.
type Topics struct {
	Version uint64 // grows with every change
	Seed    fsm.TopicSeed
	ByName  map[string]Topic

	names       map[uint64]string
	adoptedIDs  map[uint64][16]byte // by catalog id, the Kafka topic id of each topic that was adopted from a single broker
	byAdoptedID map[[16]byte]uint64
	patterns    patternCache
}

// Topic is what the assignors need to know about a topic.
type Topic struct {
	CatalogID  uint64 // the topic's id in the catalog; clients see its kafkaID instead
	Partitions int32
}

// TopicsOf returns the topics of a catalog, or nil if the catalog's version still equals cachedVersion.
func TopicsOf(c *fsm.Catalog, cachedVersion uint64) *Topics {
	if c.Version == cachedVersion {
		return nil
	}
	t := &Topics{Version: c.Version, Seed: c.TopicSeed, ByName: make(map[string]Topic, len(c.Topics)),
		adoptedIDs: make(map[uint64][16]byte), byAdoptedID: make(map[[16]byte]uint64)}
	for id, topic := range c.Topics {
		if topic.State != fsm.TopicDeleting {
			t.ByName[topic.Name] = Topic{CatalogID: id, Partitions: int32(len(topic.Groups))}
		}
		if topic.KnownAs != nil {
			t.adoptedIDs[id] = topic.KafkaID(t.Seed)
			t.byAdoptedID[t.adoptedIDs[id]] = id
		}
	}
	return t
}

// kafkaID returns the id that clients see for a topic of the catalog.
func (t *Topics) kafkaID(catalogID uint64) [16]byte {
	return cmp.Or(t.adoptedIDs[catalogID], t.Seed.ID(catalogID))
}

// catalogID is the inverse of kafkaID. It returns 0 for topic ids of other clusters.
func (t *Topics) catalogID(id [16]byte) uint64 { return cmp.Or(t.byAdoptedID[id], t.Seed.Topic(id)) }

// latestTopics returns the catalog's current topics. The caller must hold the coordinator's lock.
func (c *Coordinator) latestTopics() *Topics {
	if next := c.log.Topics(c.topics.Version); next != nil {
		next.names = make(map[uint64]string, len(next.ByName))
		for name, t := range next.ByName {
			next.names[t.CatalogID] = name
		}
		c.topics = next
	}
	return c.topics
}

// catalogIDs returns the sorted catalog ids of the named topics that exist.
func (t *Topics) catalogIDs(names []string) []uint64 {
	ids := make([]uint64, 0, len(names))
	for _, name := range names {
		if topic, ok := t.ByName[name]; ok {
			ids = append(ids, topic.CatalogID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// hash returns a hash of the topics' ids, names and partition counts.
func (t *Topics) hash(ids []uint64) uint64 {
	h := fnv.New64a()
	var b []byte
	for _, n := range ids {
		name := t.names[n]
		b = binary.BigEndian.AppendUint64(b[:0], n)
		b = binary.BigEndian.AppendUint32(b, uint32(t.ByName[name].Partitions))
		_, _ = h.Write(b) // never fails
		_, _ = io.WriteString(h, name)
	}
	return h.Sum64()
}
