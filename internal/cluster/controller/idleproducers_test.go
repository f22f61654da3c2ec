package controller_test

import (
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
)

// A leader proposes to drop idle producers only in Raft groups that have producers.
func TestIdleProducersAreLookedFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		lead := r.LeaderOf(1)
		topic := r.Create(lead, "t", clustertest.Groups)
		var partition int32
		for clustertest.TopicGroup(topic, partition) != 1 {
			partition++
		}
		proposes := func() bool {
			var before, after uint64
			lead.Node.Group(1).Read(func(g *fsm.Group) { before = g.Index })
			lead.Cluster.ExpireProducers(r.Ctx())
			lead.Node.Group(1).Read(func(g *fsm.Group) { after = g.Index })
			return after > before
		}
		if proposes() {
			t.Error("a group without producers gets an entry")
		}
		if a := r.Produce(lead, topic, partition, clustertest.Batch(fsm.ClientProducerBase, 0, "v")); a.Code != 0 {
			t.Fatalf("%+v", a)
		}
		if !proposes() {
			t.Error("a group with a producer gets no entry")
		}
	})
}
