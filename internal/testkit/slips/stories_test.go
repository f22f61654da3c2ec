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
		r := newRound(t, 0, plan{Nodes: 3, Groups: 1, ShortLogs: true}, dir)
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

// holesThatNeedAVote stops all machines. Some lose the only value of a key, below a gap that could have been its tombstone.
func (r *round) holesThatNeedAVote(damaged ...*machine) {
	r.writeTable(30)
	r.fill()
	r.pass(noticeTime) // the replicas confirm each other

	for _, m := range r.machines {
		m.broker.Cluster.Compact()
		m.stop()
	}

	lost := r.served(table)[1]
	for _, m := range damaged {
		m.cutOut(table, func(batches []kafkawire.Batch) (from, to int) {
			from = slices.IndexFunc(batches, func(b kafkawire.Batch) bool { return b.BaseOffset() == lost.offset })
			return from, from + 1
		})
	}
}

// passLogOf lets the Raft logs and the cleaners pass a stopped machine, which then returns.
func (r *round) passLogOf(away *machine) {
	r.writeTable(30)
	r.fill()
	r.fill()
	for _, m := range r.running() {
		m.broker.Cluster.Compact()
	}

	away.start()
	r.pass(noticeTime)
}

func (r *round) wantConflict(asked *machine) {
	st := asked.status()
	causes := fmt.Sprint(st.Summary().Findings)
	if st.Healthy || st.Tolerance().Spare > 0 || !strings.Contains(causes, "cannot tell which is right") || strings.Contains(causes, "lost-machine.md") {
		r.fail("last value", "the status of node %s tolerates %d, and says %s", asked, st.Tolerance().Spare, causes)
	}
}

// After a power cut one broker has a hole, and the next copies it. The nodes cannot tell who is right, and say so. Neither a
// restart nor an absence decides that.
func TestHoleAndItsCopyDoNotOutvote(t *testing.T) {
	playStory(t, func(r *round) {
		intact, damaged, copied := r.machines[0], r.machines[1], r.machines[2]
		r.holesThatNeedAVote(damaged)

		r.replaceDisk(copied, copied.newDisk())
		damaged.start()
		copied.start()
		r.pass(noticeTime)
		intact.start()
		r.pass(noticeTime)
		r.wantConflict(intact)

		intact.stop()
		damaged.stopNode()
		damaged.start()
		r.pass(noticeTime)
		r.wantConflict(damaged)

		r.passLogOf(intact)
		r.wantConflict(intact)
		r.checkLastCopies()
		if r.counts.Saved > 0 {
			r.fail("last value", "the intact replica was rebuilt without an operator")
		}

		r.distrustKeysOf(damaged) // the operator can only give up the replica that is quarantined
	})
}

// Somebody removes the same records on two brokers while the third is away, and that one must then copy.
func TestTwoBrokersWithTheSameHoleConfirmNothing(t *testing.T) {
	playStory(t, func(r *round) {
		r.holesThatNeedAVote(r.machines[1], r.machines[2])
		r.machines[1].start()
		r.machines[2].start()
		r.pass(noticeTime)

		r.passLogOf(r.machines[0])
		r.checkLastCopies()
		if r.counts.Saved == 0 {
			r.fail("last value", "the intact replica was not rebuilt")
		}
	})
}
