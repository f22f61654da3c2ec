//go:build e2e

package aged

import (
	"cmp"
	"context"
	"fmt"
	"testing"

	"lockstep/e2e/harness"
)

const (
	// readsPerByte bounds the bytes that a node reads for each byte that was missed.
	readsPerByte = 5

	// A follower may take a round trip for each bytesPerRoundTrip, and spareRoundTrips more.
	bytesPerRoundTrip = 128 * KiB
	spareRoundTrips   = 20
)

// catchUp heals from the Raft log. All partitions share one Raft group, and each batch is an entry. The load begins with each
// repair: during the outage, it would add more to what was missed the slower the machine is.
func catchUp(t *testing.T, opts harness.ClusterOpts) {
	opts.Groups = 1
	c := newCluster(t, opts, "raft.batch_bytes=1KiB", "raft.max_inflight_entries=64")
	c.createOld(busy.name, busy.partitions, "retention.bytes", fmt.Sprint(busyBytes))

	// A lane holds 256 KiB before it needs the Raft log, so 1,000 of them must miss more than 250 MiB.
	for _, outage := range []struct {
		name           string
		partitions     int32
		n, recordBytes int
		run            func(c *cluster, t topic, total, recordBytes int)
	}{
		{"node-3-large", 3, 3 * MiB, 256 * KiB, (*cluster).nodeIsAway},
		{"broker-3", 3, 8 * MiB, 32 * KiB, (*cluster).brokerIsDown},
		{"node-1000-small", 1000, 600 * KiB, 600, (*cluster).nodeIsAway},
		{"broker-1000", 1000, 32 * MiB, 32 * KiB, (*cluster).brokerIsDown},
	} {
		c.run(outage.name, func(c *cluster) {
			missed := c.createOld(fmt.Sprint("missed-", outage.partitions), outage.partitions)
			c.must(c.write(missed, noise(100), missed.all()...))
			c.awaitReplicas(missed)

			for _, size := range sizes {
				outage.run(c, missed, size*outage.n, outage.recordBytes)
			}
		})
	}

	c.startLoad(busy)
	c.verify()
	c.Trusted(t.Context())
}

// brokerIsDown stops a broker beside its running node, as for an upgrade of Kafka.
func (c *cluster) brokerIsDown(t topic, total, recordBytes int) {
	n := c.Node(3)
	ctx, cancel := context.WithTimeout(c.T.Context(), c.patience)
	defer cancel()
	c.must(n.Broker.Proc.Stop(ctx))

	filled := c.fill(t, total, recordBytes)
	ends := c.ends(t)
	c.awaitEntries(n)

	readBefore := c.bytesRead(n)
	n.Broker.Restart(c.T)
	l := c.startLoad(busy)
	defer l.stop()

	c.awaitRepair(t, ends, "bytes read to catch up, over bytes missed", func() (read, needed float64) {
		return c.bytesRead(n) - readBefore, filled + l.bytes()
	})
}

// nodeIsAway stops a node for less than the Raft log reaches.
func (c *cluster) nodeIsAway(t topic, total, recordBytes int) {
	n, peers := c.Node(3), c.Others(3)
	n.StopProxy(c.T)

	filled := c.fill(t, total, recordBytes)
	ends := c.ends(t)

	readBefore := c.bytesRead(peers...)
	c.startNode(n)
	l := c.startLoad(busy)
	defer l.stop()
	missed := func() float64 { return filled + l.bytes() }
	c.awaitEntries(n)

	// The follower stores the entries of one request at once.
	roundTrips := c.metric(n, "raft_rpc_appendEntries_storeLogs_count")
	c.judge(fmt.Sprintf("round trips for %.1f MiB", missed()/MiB), roundTrips, spareRoundTrips+missed()/bytesPerRoundTrip)

	// The node itself reads its Raft log at every start, whatever it has missed. The peers' scrubs alone may read more than N.
	c.awaitRepair(t, ends, "bytes read by both peers beyond 8 MiB, over bytes missed", func() (read, needed float64) {
		return max(0, c.bytesRead(peers...)-readBefore-8*MiB), missed()
	})
}

// awaitEntries returns when the node has the entries that node 1 has now.
func (c *cluster) awaitEntries(n *harness.Node) {
	const index = "lockstep_raft_last_index"
	want := c.metric(c.Node(1), index)
	c.await("the missed entries", func(context.Context) error {
		if has := c.metric(n, index); has < want {
			return fmt.Errorf("node %d has %.0f of %.0f", n.ID, has, want)
		}
		return nil
	})
}

// awaitRepair waits until node 3 is healed, and judges the bytes that were read for that. It gives up far above the limit,
// since such a repair may take hours.
func (c *cluster) awaitRepair(t topic, ends []int64, what string, count func() (read, needed float64)) {
	c.T.Helper()
	var unhealed error
	err := c.retry(func(ctx context.Context) error {
		unhealed = healed(ctx, c.Node(3), t, ends)
		if read, needed := count(); read > 4*readsPerByte*needed {
			return nil
		}
		return unhealed
	})

	read, needed := count()
	c.judge(fmt.Sprintf("%s (%.1f MiB, %d partitions)", what, needed/MiB, t.partitions), read/needed, readsPerByte)
	if unhealed != nil {
		c.T.Fatalf("the repair has not ended: %v", cmp.Or(err, unhealed))
	}
}
