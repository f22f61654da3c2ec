package fsm

import "testing"

// The description of an adopted topic may have megabytes, and the entry of a recovery must fit the log.
func TestRecoveryDoesNotRepeatAnAdoption(t *testing.T) {
	h := newHistory(t)
	id := h.submit(CatalogGroup, Control(KindReserveTopic, ReserveTopic{Name: "t"})).Topic
	h.submit(CatalogGroup, Control(KindAdoptTopic, AdoptTopic{Topic: id, Name: "t", Groups: historyGroups, KnownAs: &KnownAs{},
		Adopted: &Adopted{Sources: []string{"a"}, Partitions: []AdoptedPartition{{End: 5}}}}))
	h.reconcileAll()
	h.submit(CatalogGroup, Control(KindAlterTopicConfig, AlterTopicConfig{id, 1, map[string]string{"retention.ms": "1"}}))
	h.submit(CatalogGroup, Control(KindTopicConfigured, TopicConfigured{id, 2})) // the topic's group has missed the change

	if changed := PlanRecovery(h.logged(), 0).Catalog.Changed; len(changed) != 1 || changed[0].Adopted != nil || changed[0].KnownAs != nil {
		t.Errorf("the entry changes %+v", changed)
	}
	h.recover(historyGroups)
	if got := h.catalog().Topics[id]; got.Adopted == nil || got.KnownAs == nil || got.Configured != 1 {
		t.Errorf("the catalog has %+v", got)
	}
}

// The catalog has the reservation and the buffered offsets, and lacks only AdoptTopic.
func TestRecoveryCompletesAnAdoption(t *testing.T) {
	const earlier = ClientProducerBase + 1<<34 // a producer of an earlier cluster, ahead of the clock
	for name, wroteSince := range map[string]bool{"producer in the adopted log": false, "producer that has written since": true} {
		t.Run(name, func(t *testing.T) {
			h := newHistory(t)
			id := h.submit(CatalogGroup, Control(KindReserveTopic, ReserveTopic{Name: "t"})).Topic
			h.submit(CatalogGroup, Control(KindAdoptGroups, AdoptGroups{Topic: id, Offsets: []GroupOffsets{{Group: []byte("g"), Offsets: []PartitionOffset{{Offset: 3}}}}}))

			log := AdoptedPartition{End: 5}
			if !wroteSince {
				log.Senders = []AdoptedBatch{{Producer: earlier, Count: 1, Offset: 4}}
			}
			h.submit(1, Control(KindOpenAdopted, Open{CatalogIndex: h.groups[CatalogGroup].Index + 1, Topic: id, Name: "t", Total: 1, Partitions: []int32{0},
				Revision: 1, Adopted: &Adopted{Sources: []string{"a"}, Partitions: []AdoptedPartition{log}}}))
			if wroteSince {
				h.submit(1, AppendCommand(TP{Topic: id}, makeBatch(batchSpec{pid: earlier})))
			}
			h.recover(historyGroups)

			if g := h.catalog().Consumers.Groups["g"]; g == nil || g.Offsets[TP{Topic: id}].Offset != 3 {
				t.Errorf("the consumer group is %+v", g)
			}
			if next := h.catalog().NextProducer(); next <= earlier {
				t.Errorf("the next producer id is %d, and the partition knows %d", next, earlier)
			}
		})
	}
}
