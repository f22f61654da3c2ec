package slips

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/testkit/testdir"
	"lockstep/kafkawire"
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

// holeThatNeedsAVote makes a broker lose the only value of a key, below a gap that could have been its tombstone.
func (r *round) holeThatNeedsAVote(m *machine) {
	r.pass(noticeTime) // the replicas confirm each other
	r.checkLastCopies()

	served := r.served(table)
	lost := served[1]
	for _, other := range r.machines {
		other.broker.Cluster.Compact()
	}

	for _, other := range r.machines {
		other.stop()
	}
	m.cutOut(table, func(batches []kafkawire.Batch) (from, to int) {
		from = slices.IndexFunc(batches, func(b kafkawire.Batch) bool { return b.BaseOffset() == lost.offset })
		return from, from + 1
	})
}

// After a power cut one broker has a hole, and the next copies it. The nodes cannot tell who is right, and say so.
func TestHoleAndItsCopyDoNotOutvote(t *testing.T) {
	playStory(t, func(r *round) {
		intact, damaged, copied := r.machines[0], r.machines[1], r.machines[2]
		r.writeTable(30)
		r.fill()
		r.holeThatNeedsAVote(damaged)

		r.replaceDisk(copied, copied.newDisk())
		damaged.start()
		copied.start()
		r.pass(noticeTime)
		intact.start()
		r.pass(noticeTime)

		st := intact.status()
		causes := fmt.Sprint(st.Summary().Causes)
		if st.Healthy || st.Tolerance().Spare > 0 || !strings.Contains(causes, "cannot tell which is right") || strings.Contains(causes, "caught up") {
			r.fail("last value", "status tolerates %d, and says %s", st.Tolerance().Spare, causes)
		}
		r.checkLastCopies()
		if r.wrongKey(intact.disk.records) != "" || r.wrongKey(copied.disk.records) == "" {
			r.fail("last value", "the first broker is not intact, or the third has not copied the hole")
		}

		r.counts.Decisions++ // the operator errs only in the first
		r.heal()
		r.checkLastValues()
	})
}
