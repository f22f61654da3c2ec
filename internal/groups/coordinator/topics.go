package coordinator

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"io"
	"maps"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/fsm/changes"
)

// Topics holds the catalog's topics. It is modified in place, under the coordinator's lock.
type Topics struct {
	Version uint64 // grows with every change
	Seed    fsm.TopicSeed
	ByName  map[string]Topic

	names       map[uint64]string
	adoptedIDs  map[uint64][16]byte // by catalog id, the Kafka topic id of each topic that was adopted from a single broker
	byAdoptedID map[[16]byte]uint64
	seen        changes.Cursor

	// mu lets patterns be matched without the coordinator's lock. It guards the following fields, and writes to Version and ByName.
	mu           sync.Mutex
	changedNames *changes.Journal[string]
	patterns     patternCache
}

// Topic is what the assignors need to know about a topic.
type Topic struct {
	CatalogID  uint64 // the topic's id in the catalog; clients see its kafkaID instead
	Partitions int32
}

// update reads the topics that have changed in the catalog since its last call.
func (t *Topics) update(c *fsm.Catalog) {
	t.Seed = c.TopicSeed
	if !c.TopicsChanged(t.seen) {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.Version++
	ids, complete := c.ChangedTopics(&t.seen)
	if !complete {
		t.ByName = make(map[string]Topic, len(c.Topics))
		t.names = make(map[uint64]string, len(c.Topics))
		t.adoptedIDs = make(map[uint64][16]byte)
		t.byAdoptedID = make(map[[16]byte]uint64)
		t.changedNames = changes.New[string]()
		ids = slices.Collect(maps.Keys(c.Topics))
	}

	// All removals come first, because another topic may have taken the name and the Kafka topic id.
	for _, id := range ids {
		t.remove(id)
	}
	for _, id := range ids {
		if topic := c.Topics[id]; topic != nil {
			t.add(topic)
		}
	}
}

func (t *Topics) remove(id uint64) {
	if name, had := t.names[id]; had {
		delete(t.ByName, name)
		delete(t.names, id)
		t.changedNames.Note(name)
	}
	if adopted, had := t.adoptedIDs[id]; had {
		delete(t.adoptedIDs, id)
		if t.byAdoptedID[adopted] == id {
			delete(t.byAdoptedID, adopted)
		}
	}
}

func (t *Topics) add(topic *fsm.CatalogTopic) {
	if topic.State != fsm.TopicDeleting {
		t.ByName[topic.Name] = Topic{CatalogID: topic.ID, Partitions: int32(len(topic.Groups))}
		t.names[topic.ID] = topic.Name
		t.changedNames.Note(topic.Name)
	}
	if topic.KnownAs != nil {
		adopted := topic.KafkaID(t.Seed)
		t.adoptedIDs[topic.ID] = adopted
		t.byAdoptedID[adopted] = topic.ID
	}
}

// kafkaID returns the id that clients see for a topic of the catalog.
func (t *Topics) kafkaID(catalogID uint64) [16]byte {
	return cmp.Or(t.adoptedIDs[catalogID], t.Seed.ID(catalogID))
}

// catalogID is the inverse of kafkaID. It returns 0 for topic ids of other clusters.
func (t *Topics) catalogID(id [16]byte) uint64 { return cmp.Or(t.byAdoptedID[id], t.Seed.Topic(id)) }

// latestTopics returns the catalog's current topics. The caller must hold the coordinator's lock.
func (c *Coordinator) latestTopics() *Topics {
	c.log.Read(func(s *fsm.Group) { c.topics.update(s.Catalog) })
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
