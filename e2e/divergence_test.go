//go:build e2e

package e2e

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// scrubEvery is the scrub's period in these tests. What it finds must be out of
// service within one period and the time that a busy machine takes.
const scrubEvery = 3 * time.Second

// TestDivergence spoils a follower's copy in ways that its proxy does not see
// happen: the partition must be taken out of service with the cause named, the
// wrong record must not reach a consumer, and the copy must be rebuilt from
// the peers without anybody's help.
func TestDivergence(t *testing.T) { divergence(t, false) }

// TestWitnessDivergence: the one other broker is enough for the rebuild.
func TestWitnessDivergence(t *testing.T) { divergence(t, true) }

func divergence(t *testing.T, witness bool) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Witness: witness, Settings: func(n *harness.Node) []string {
		return append(shortLog(n), "recovery.scrub_interval="+scrubEvery.String(), "recovery.scrub_bytes_per_second=64MiB")
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	const topic, partitions = "divergence", 3
	c.CreateTopic(c.Node(1), topic, partitions)
	w := harness.StartWorkload(t, c.Bootstrap(), topic, partitions, 50*time.Millisecond, "p1")
	settle := func() {
		t.Helper()
		ctx, cancel := context.WithTimeout(ctx, harness.SettleWithin)
		defer cancel()
		if err := w.H.WaitAcks(ctx, partitions, time.Now(), 20); err != nil {
			t.Fatal(err)
		}
	}
	for i, spoil := range []struct {
		name   string
		causes []string // labels of the metric
		do     func(n *harness.Node, p int32)
	}{
		{"a record that went around the proxy", []string{"foreign-write", "base-offset", "too-long"}, func(n *harness.Node, p int32) {
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			b := harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{"around the proxy"}}
			if _, code, err := harness.RawProduce(ctx, n.Broker.Addr(), topic, p, b); err != nil || code != 0 {
				t.Fatalf("write to the broker of node %d: code %d, %v", n.ID, code, err)
			}
		}},
		{"a flipped bit in the middle of the log", []string{"corrupt", "divergent"}, func(n *harness.Node, p int32) {
			n.Broker.Stop(t)
			flipBit(t, filepath.Join(n.Broker.DataDir(), fmt.Sprintf("%s-%d", topic, p), "00000000000000000000.log"))
			c.RestartBrokerOf(n)
		}},
	} {
		settle()
		p := int32(i)
		n := followerOf(c, ctx, topic, p, partitions)
		said := len(n.LogLines("partition quarantined"))
		begin := time.Now()
		spoil.do(n, p)
		harness.WaitFor(t, "a quarantine", 60*time.Second, func(ctx context.Context) error {
			if len(n.LogLines("partition quarantined")) == said {
				return fmt.Errorf("node %d noticed nothing", n.ID)
			}
			return nil
		})
		noticed := time.Since(begin)
		settle() // another node serves, or this one again
		c.WaitHealthy()
		rebuilt := time.Since(begin)
		named := 0.0
		for _, cause := range spoil.causes {
			named += harness.Metric(t, n, `lockstep_quarantines_total{cause="`+cause+`"}`)
		}
		if named < 1 {
			t.Errorf("%s: no metric names a cause of %v; log: %v", spoil.name, spoil.causes, n.LogLines("partition quarantined"))
		}
		t.Logf("%s (node %d, partition %d): noticed after %s, healthy again after %s: %s",
			spoil.name, n.ID, p, noticed.Round(time.Millisecond), rebuilt.Round(time.Millisecond), n.LogLines("partition quarantined")[said])
	}
	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := w.StopProducing(flush); err != nil {
		t.Errorf("wait for the last answers: %v", err)
	}
	c.WaitBrokersHold(c.Serving(), topic, w.H.Ends())
	w.H.Check(c.ReadBrokers(c.Serving(), topic, partitions), partitions).Report(t)
	c.Verify()
}

// followerOf returns a node that does not lead a partition.
func followerOf(c *harness.Cluster, ctx context.Context, topic string, p, partitions int32) *harness.Node {
	c.T.Helper()
	leaders, err := harness.PartitionLeaders(ctx, c.Nodes[0], topic, partitions)
	if err != nil {
		c.T.Fatal(err)
	}
	return c.Others(leaders[p])[0]
}

// TestOldBackup puts a broker's data directory back to what it was some time
// ago: it must become what the others are.
func TestOldBackup(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Settings: shortLog})
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	const topic, partitions = "backup", 6
	c.CreateTopic(c.Node(1), topic, partitions)
	first := fillTopic(t, c.Bootstrap(), topic, partitions, 16<<20)
	c.WaitBrokersHold(c.Nodes, topic, first)
	n := c.Node(3)
	n.Broker.Stop(t)
	backup := filepath.Join(c.Dir, "backup")
	if out, err := exec.Command("cp", "-a", n.Broker.DataDir(), backup).CombinedOutput(); err != nil {
		t.Fatalf("copy the data directory: %v: %s", err, out)
	}
	c.RestartBrokerOf(n)
	c.WaitHealthy()
	ends := fillTopic(t, c.Bootstrap(), topic, partitions, 128<<20) // beyond what the logs keep
	c.WaitBrokersHold(c.Nodes, topic, ends)
	n.Broker.Stop(t)
	if err := os.RemoveAll(n.Broker.DataDir()); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(backup, n.Broker.DataDir()); err != nil {
		t.Fatal(err)
	}
	c.RestartBrokerOf(n)
	waitComplete(c, ctx, n, topic, ends)
	c.WaitHealthy()
	c.Trusted(ctx)
	c.Verify()
	if len(n.LogLines("copying it from a peer")) == 0 {
		t.Error("nothing was copied: the raft logs reached back to the backup, and the test shows nothing")
	}
}

// flipBit changes one bit of the records in the first half of a segment, in place: a
// process that has the file open goes on. Not any bit would do: the leader epoch of a
// batch is its broker's own, outside of the checksum, and no node compares it.
func flipBit(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	at, b := lastByteOfBatch(t, f, info.Size()/3), make([]byte, 1)
	if _, err := f.ReadAt(b, at); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1
	if _, err := f.WriteAt(b, at); err != nil {
		t.Fatal(err)
	}
}

// lastByteOfBatch is where the batch ends that a segment has at a position: in its
// records. Magic 2: base offset, length of what follows, 49 bytes of header, records.
func lastByteOfBatch(t *testing.T, f *os.File, pos int64) int64 {
	t.Helper()
	for at, head := int64(0), make([]byte, 12); ; {
		if _, err := f.ReadAt(head, at); err != nil {
			t.Fatal(err)
		}
		end := at + int64(len(head)) + int64(binary.BigEndian.Uint32(head[8:]))
		if end > pos {
			return end - 1
		}
		at = end
	}
}
