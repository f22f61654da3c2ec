package status_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/clustertest"
)

// Every node's status shows how far a broker is behind, in bytes and in seconds, until the
// broker has everything.
func TestStatusTellsLag(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		asked := r.Members[1]
		topic := r.Create(asked, "late", 1)
		group := clustertest.TopicGroup(topic, 0)
		lead := r.LeaderOf(group)
		behind := r.Members[lead.ID%3+1]
		of := func(s status.Cluster) status.Replica {
			for _, m := range s.Groups[group].Members {
				if m.Node == behind.ID {
					return m
				}
			}
			return status.Replica{}
		}
		r.Reports(asked, "no lag", func(s status.Cluster) bool {
			m := of(s)
			return m.Applied > 0 && m.Lag == 0 && m.LagBytes == 0 && m.LagSeconds == 0
		})
		at := behind.Node.Group(group).Log().Applied().Get()
		behind.Applier.Edit(func() { behind.Applier.Stuck = map[uint32]uint64{group: at} })
		raw := clustertest.Batch(-1, -1, "what the broker lacks")
		begin := time.Now()
		r.Produce(lead, topic, 0, raw)
		r.Reports(asked, "the lag", func(s status.Cluster) bool { m := of(s); return m.LagBytes >= int64(len(raw)) && m.LagSeconds >= .5 })
		if took := time.Since(begin).Seconds(); took < .5 {
			t.Errorf("half a second of lag after %.2f s", took)
		}
		behind.Applier.Edit(func() { behind.Applier.Stuck = nil })
		r.Reports(asked, "no lag any more", func(s status.Cluster) bool { m := of(s); return m.Lag == 0 && m.LagBytes == 0 && m.LagSeconds == 0 })
	})
}
