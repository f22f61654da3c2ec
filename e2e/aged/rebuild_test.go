//go:build e2e

package aged

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// rebuildBytes is N. At the scrub's rate, 10 N take 27 minutes of the test build's time.
const rebuildBytes = 4 * MiB

// appendEntries is the value of raft.max_append_entries. A leader keeps one AppendEntries request for a follower that is down,
// and delivers it when the follower returns, even if the log has been trimmed meanwhile. An explicit setting limits that request
// to this many entries, so the follower is certain to miss any later entry.
const appendEntries = 8

// rebuild heals a node that was away for longer than the Raft log reaches. A few MiB stand for a reboot.
func rebuild(t *testing.T, opts harness.ClusterOpts) {
	opts.Groups = 1
	c := newCluster(t, opts, "raft.snapshot_bytes=256KiB", "raft.log_retain_bytes=0", fmt.Sprint("raft.max_append_entries=", appendEntries))
	c.awaitTransactionsOn()

	for _, shape := range []struct {
		partitions  int32
		recordBytes int
	}{{3, 256 * KiB}, {300, 4 * KiB}} {
		c.run(fmt.Sprint(shape.partitions, "-partitions"), func(c *cluster) {
			// Retention deletes only in the partition that also gets the load.
			retained := max(4*MiB, 10*rebuildBytes/shape.partitions+MiB)
			changes := c.createOld(fmt.Sprint("changes-", shape.partitions), shape.partitions, "retention.bytes", fmt.Sprint(retained))
			l := c.startLoad(changes)

			for _, size := range sizes {
				c.outdateAndRebuild(changes, l, size*rebuildBytes, shape.recordBytes)
				c.verify("--topic", changes.name)
			}
		})
	}
}

// outdateAndRebuild purges a topic with transactions past the end of node 3's replica, as Kafka Streams does.
func (c *cluster) outdateAndRebuild(t topic, l *load, total, recordBytes int) {
	n, peers := c.Node(3), c.Others(3)
	_, err := c.transact(t.name, t, transaction{"once", kgo.TryCommit})
	c.must(err)
	c.awaitReplicas(t)
	n.StopProxy(c.T)
	loads := n.LoadsOf(t.name)

	// Fill the request that the leader keeps for node 3, so that the node misses the last write and the deletion.
	for range appendEntries + 1 {
		c.must(c.write(t, noise(100), t.all()...))
	}
	loadBefore := l.bytes()
	c.deleteRecords(t, c.ends(t))
	loadAtDeletion := l.bytes()
	filled := c.fill(t, total, recordBytes)
	missed := func() float64 { return filled + l.bytes() - loadBefore }

	c.await("trimmed Raft logs", func(context.Context) error {
		for _, peer := range peers {
			sinceDeletion := filled + l.bytes() - loadAtDeletion
			if kept := c.currentLogBytes(peer); kept > sinceDeletion-filled/2 {
				return fmt.Errorf("node %d keeps %.0f MiB", peer.ID, kept/MiB)
			}
		}
		return nil
	})

	ends := c.ends(t)
	before := []float64{c.bytesRead(peers[0]), c.bytesRead(peers[1])}
	c.startNode(n)
	atStart := c.bytesRead(n)
	c.awaitRepair(t, ends, "most bytes read by a node for a rebuild, over bytes missed", func() (read, needed float64) {
		return max(c.bytesRead(peers[0])-before[0], c.bytesRead(peers[1])-before[1], c.bytesRead(n)-atStart), missed()
	})

	if c.metrics(n)["lockstep_quarantines_total"] == 0 {
		c.T.Error("node 3 has healed without a rebuild, so none was tested")
	}
	c.awaitLoad(n, t, loads)
}

// currentLogBytes returns the size of a node's Raft log. The metric comes from the node's last announcement, which may predate
// the latest writes and make the log look trimmed. The applied index comes from the same announcement, so this function first
// waits until that index reaches the current end of the log. A producer must be writing, because the applied index does not
// count Raft's own entries. The cluster must have one Raft group.
func (c *cluster) currentLogBytes(n *harness.Node) float64 {
	c.T.Helper()
	last := c.metric(n, "lockstep_raft_last_index")
	c.await("a current size of the Raft log", func(context.Context) error {
		if applied := c.metric(n, "lockstep_raft_applied_index"); applied < last {
			return fmt.Errorf("node %d has announced %.0f of %.0f entries", n.ID, applied, last)
		}
		return nil
	})
	return c.metric(n, "lockstep_raft_log_bytes")
}
