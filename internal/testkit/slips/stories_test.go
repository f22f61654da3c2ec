package slips

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/testkit/testdir"
)

// playStory runs steps that few seeds hit on three healthy nodes with records. The cluster must then heal, and have lost nothing.
func playStory(t *testing.T, steps func(r *round)) {
	if testing.Short() {
		t.Skip("long: runs three whole nodes")
	}

	dir, artifacts := testdir.InMemory(t), t.ArtifactDir()
	synctest.Test(t, func(t *testing.T) {
		r := newRound(t, 0, plan{cluster: cluster{Nodes: 3, Groups: 1, ShortLogs: true}}, dir)
		defer r.close(artifacts)
		r.begin()
		r.fill()

		steps(r)

		r.pass(settleTime)
		r.heal()
		r.checkLastCopies()
	})
}

// The node learns of the new log start before its broker is up.
func TestLogStartPassesRecordsWrittenPastANode(t *testing.T) {
	playStory(t, func(r *round) {
		m, p := r.machines[2], partitions()[1]
		m.stopNode()
		m.writeDirectly(p, 3)
		m.stopBroker()

		r.fill()
		r.moveLogStart(p)
		r.fill()

		m.startNode()
		r.pass(20 * time.Second)
		m.startBroker()
	})
}

// The node stops while its broker frees the last segment of a topic without records.
func TestWritesPastANodeToAnEmptiedTopic(t *testing.T) {
	playStory(t, func(r *round) {
		m := r.machines[2]
		frees := func() bool { return *m.broker.Cluster.TopicInfo(expiring).Configs["retention.bytes"] == "0" }
		if !r.await(healLimit, frees) {
			r.fail("error", "the broker is not told to free the segment")
		}

		m.stopNode()
		m.writeDirectly(partition{expiring, 0}, 3)
		r.pass(settleTime)
		m.startNode()
	})
}
