//go:build e2e

package e2e

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// These take longer to show than TestMetrics may, or need another cluster. The rules' own tests have the alerts.
var (
	safetyMetrics = []string{"lockstep_disk_low", "lockstep_disk_seconds_left", "lockstep_backup_age_seconds", "lockstep_backup_uploaded_bytes_total", "lockstep_backup_unstored_offsets_total"}
	safetyAlerts  = []string{"LockstepDiskFillsSoon", "LockstepDiskLow", "LockstepBackupLate"}
)

// TestSmallDisks fills the disks of three real brokers as fast as a producer can. None dies, Java's producer
// waits and loses nothing, and writes resume soon after the large topic is deleted.
func TestSmallDisks(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Settings: func(*harness.Node) []string {
		return []string{"raft.log_retain_bytes=16MiB", "raft.snapshot_bytes=8MiB", "raft.segment_bytes=8MiB"}
	}, Dir: smallDisks(t)})
	c.CreateTopic(c.Node(1), "large", 3)
	c.CreateTopic(c.Node(1), "steady", 3)
	java := harness.StartJavaProducer(t, c.Dir, c.Bootstrap(), "steady", 100, "delivery.timeout.ms=600000")
	cl, err := kgo.NewClient(append(harness.ClientOpts(c.Bootstrap()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(32<<20))...)
	if err != nil {
		t.Fatal(err)
	}
	flood, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var taken atomic.Int64
	wg.Go(func() {
		value := make([]byte, 64<<10)
		for i := 0; i < len(value); i += 8 {
			binary.BigEndian.PutUint64(value[i:], rand.Uint64())
		}
		for flood.Err() == nil {
			cl.Produce(flood, &kgo.Record{Topic: "large", Value: value}, func(_ *kgo.Record, err error) {
				if err == nil {
					taken.Add(int64(len(value)))
				}
			})
		}
	})
	var said string
	harness.WaitFor(t, "the refusal", 5*time.Minute, func(ctx context.Context) error {
		before := taken.Load()
		harness.Pause(ctx, 5*time.Second)
		said, _ = c.Node(1).CLI(ctx, "status") // it is not healthy
		if taken.Load() != before || !strings.Contains(said, "producers are refused") || !strings.Contains(said, "largest topics: large ") {
			return fmt.Errorf("%d MiB are taken, and status says\n%s", taken.Load()>>20, said)
		}
		return nil
	})
	t.Logf("after %d MiB: %s", taken.Load()>>20, strings.Split(said, "\n")[1])
	if harness.Metric(t, c.Node(1), "lockstep_disk_low")+harness.Metric(t, c.Node(2), "lockstep_disk_low") == 0 {
		t.Error("no metric shows it")
	}
	stop()
	cl.Close()
	wg.Wait()

	deleted := time.Now()
	if _, err := harness.RawCall[*kmsg.DeleteTopicsResponse](t.Context(), c.Node(1).KafkaAddr(), &kmsg.DeleteTopicsRequest{Version: 3, TimeoutMillis: 30_000, TopicNames: []string{"large"}}); err != nil {
		t.Fatal(err)
	}
	c.WaitHealthyWithin(2 * time.Minute)
	t.Logf("writes resume %s after the deletion", time.Since(deleted).Round(time.Second))
	harness.Pause(t.Context(), 5*time.Second)
	acks := java.Stop(t)
	c.Verify()
	harness.CheckJava(t, acks, c.ReadBrokers(c.Nodes, "steady", 3))
	for _, n := range c.Nodes {
		if n.Proc.Exited() || n.Broker.Proc.Exited() {
			t.Errorf("node %d or its broker has died", n.ID)
		}
	}
}

// smallDisks returns a directory for a cluster in which each node shares a disk of 1 GiB with its broker.
func smallDisks(t *testing.T) string {
	dir := harness.RunDir(t)
	for _, id := range []string{"1", "2", "3"} {
		d := harness.MountDisk(t, 1<<30)
		for _, name := range []string{"kafka" + id, "node" + id} {
			if err := errors.Join(os.Mkdir(filepath.Join(d.Dir, name), 0o755), os.Symlink(filepath.Join(d.Dir, name), filepath.Join(dir, name))); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir
}
