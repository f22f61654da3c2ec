package coordinator

import (
	"testing"

	"lockstep/fsm"
)

// Members of the consumer protocol are assigned topics by the ids that Metadata shows.
func TestAdoptedTopicKeepsItsID(t *testing.T) {
	const seed = fsm.TopicSeed(7)
	topics := new(Topics)
	topics.update(&fsm.Catalog{Version: 1, TopicSeed: seed, Topics: map[uint64]*fsm.CatalogTopic{
		1: {ID: 1, Name: "adopted", KnownAs: &fsm.KnownAs{ID: [16]byte{9}}}, 2: {ID: 2, Name: "new"}}})
	for number, id := range map[uint64][16]byte{1: {9}, 2: seed.ID(2)} {
		if topics.kafkaID(number) != id || topics.catalogID(id) != number {
			t.Errorf("topic %d has the id %x, and %x is topic %d", number, topics.kafkaID(number), id, topics.catalogID(id))
		}
	}
}
