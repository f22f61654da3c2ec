package status_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

func healthy(s status.Cluster) bool { return s.Healthy }

// The nodes announce at different moments, so under load their indexes differ by many entries although none lags.
func TestBusyClusterIsHealthy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		lead := r.LeaderOf(clustertest.TopicGroup(topic, 0))
		later := lead.ID%3 + 1
		r.Stop(later)
		watch.Pause(t.Context(), 125*time.Millisecond)
		r.Start(later)
		watch.Pause(t.Context(), 10*time.Second)
		r.Reports(lead, "health", healthy)

		for range 30 {
			for range 15 {
				r.Produce(lead, topic, 0, clustertest.Batch(-1, -1, "record"))
			}
			watch.Pause(t.Context(), 20*time.Millisecond)
			if s := lead.Cluster.Status(); !s.Healthy {
				t.Fatalf("%q", s.Problems())
			}
		}
	})
}

// No Raft log has the records of an adopted or restored topic, so a node that has not heard of it yet has no replica.
func TestAdoptedRecordsAreDueAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		m, slow := r.Members[1], r.Members[3]
		r.Reports(m, "health", healthy)

		id := r.Submit(m.Node, fsm.CatalogGroup, fsm.KindReserveTopic, fsm.ReserveTopic{Name: "old"}).Topic
		group := uint32((id - 1) % clustertest.Groups)
		at := slow.Node.Group(group).Log().Applied().Get()
		slow.Applier.Edit(func() { slow.Applier.Stuck = map[uint32]uint64{group: at} })
		r.Submit(m.Node, fsm.CatalogGroup, fsm.KindAdoptTopic, fsm.AdoptTopic{Topic: id, Name: "old", Groups: clustertest.Groups,
			Adopted: &fsm.Adopted{Sources: []string{"x"}, Partitions: []fsm.AdoptedPartition{{End: 3}}}})
		r.Reports(m, "the topic", func(s status.Cluster) bool { return s.Topics == 1 })

		for range 10 {
			if s := m.Cluster.Status(); s.Healthy || s.Safety.UnderReplicated != 1 {
				t.Fatalf("healthy: %v, %d under-replicated", s.Healthy, s.Safety.UnderReplicated)
			}
			watch.Pause(t.Context(), 100*time.Millisecond)
		}

		slow.Applier.Edit(func() { slow.Applier.Stuck = nil })
		r.Reports(m, "health", healthy)
	})
}
