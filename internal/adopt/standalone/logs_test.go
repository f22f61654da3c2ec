package standalone

import (
	"slices"
	"testing"
	"time"

	"lockstep/fsm"
)

func (r *rig) ReadGroups(f func(*fsm.Group)) { r.ReadCatalog(f) }

func (r *rig) setMembers(members ...fsm.CatalogNode) {
	r.change(func(c *fsm.Catalog) {
		clear(c.Nodes)
		for _, m := range members {
			c.Nodes[m.ID] = &m
		}
	})
}

func TestReservationsAndRatesAreNoted(t *testing.T) {
	inRig(t, func(r *rig) {
		info := r.createTopic("t")
		r.serve(1, info, nil)
		tp := fsm.TP{Topic: 1, Partition: 1}
		r.change(func(*fsm.Catalog) {
			r.catalog.ClockMs = 10_000
			r.catalog.Partitions[tp] = &fsm.Partition{TP: tp, NextOffset: 1000, Spans: []fsm.Span{{End: 1000, Bytes: 1}}}
		})
		r.stateSoon()
		r.change(func(*fsm.Catalog) {
			reserve := fsm.Control(fsm.KindReserveOffsets, fsm.ReserveOffsets{Reservations: []fsm.Reservation{{TP: tp, To: 5000}}})
			_, err := r.catalog.Apply(r.catalog.Index+1, fsm.EncodeEntry(0, []fsm.Command{reserve}))
			r.must(err)
		})
		if topic, _ := r.stateSoon().TopicOf(info); !slices.Equal(topic.Reserved, []int64{0, 5000}) || topic.Rate != 128 {
			r.t.Errorf("the topic is %+v", topic)
		}

		// A node that has not replayed the partition's Raft log yet keeps the reservation.
		r.stop()
		delete(r.catalog.Partitions, tp)
		r.start()
		if topic, _ := r.stateSoon().TopicOf(info); !slices.Equal(topic.Reserved, []int64{0, 5000}) {
			r.t.Errorf("after a restart, the topic is %+v", topic)
		}
	})
}

func TestCompletenessOutlivesTheCluster(t *testing.T) {
	inRig(t, func(r *rig) {
		info := r.createTopic("t")
		completeness := func() Completeness {
			s := r.stateSoon()
			topic, _ := s.TopicOf(info)
			return s.CompletenessOf(topic)
		}

		r.serve(1, info, nil)
		r.setMembers(fsm.CatalogNode{ID: 1}, fsm.CatalogNode{ID: 2, Witness: true})
		if got := completeness(); !got.Certain {
			r.t.Errorf("the only broker has %+v", got)
		}

		r.setMembers(fsm.CatalogNode{ID: 1}, fsm.CatalogNode{ID: 2})
		r.pass(time.Hour)
		connected := completeness()
		if connected.Certain || time.Since(connected.At) > completeEvery+promised {
			r.t.Errorf("one of two brokers has %+v at %v", connected, time.Now())
		}

		r.change(func(*fsm.Catalog) { r.noQuorum = true })
		r.pass(time.Hour)
		r.stop()
		r.catalog = fsm.NewGroup(fsm.CatalogGroup)
		r.noQuorum = false
		r.setMembers(fsm.CatalogNode{ID: 1})
		r.start()
		if got := completeness(); got.Certain || !got.At.Equal(connected.At) {
			r.t.Errorf("a new cluster of one finds %+v, want %+v", got, connected)
		}
	})
}
