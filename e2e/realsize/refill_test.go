//go:build e2e

package realsize

import (
	"crypto/rand"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// At full size, the refill has 4 GiB in 50 topics of 100 partitions. Each batch has four records of 64 KiB.
const (
	refillSize            = 4 << 30
	refillTopics          = 50
	refillTopicPartitions = 100
	refillRecordBytes     = 64 << 10
	refillBatchRecords    = 4
	// refillMemory is the most that a node may take.
	refillMemory = 900 * mib
)

// refill measures the peak memory of a node that returns with an empty broker. A smaller size has fewer topics.
func refill(t *testing.T) {
	size := int64(harness.EnvInt(t, "REAL_MIB", refillSize/mib)) * mib
	topics := int(max(refillTopics*size/refillSize, 1))
	requireDisk(t, size)

	// A small run must still be copied from the peers, and not from the Raft log.
	var settings []string
	if size < refillSize {
		settings = []string{"raft.log_retain_bytes=0", "raft.snapshot_bytes=2MiB"}
	}

	s := new(site)
	t.Cleanup(s.removeData)
	s.Cluster = harness.NewClusterWith(t, harness.ClusterOpts{Segments: true,
		Settings: func(*harness.Node) []string { return settings },
		Prepare:  func(_ *testing.T, n *harness.Node) { asShipped(n.Broker) }})
	for topic := range topics {
		must(t, harness.CreateTopic(limited(t), s.Node(1).KafkaAddr(), refillTopic(topic), refillTopicPartitions, 3))
	}
	s.WaitHealthyWithin(stepLimit)
	s.fillEvenly(topics, size)
	s.WaitHealthyWithin(stepLimit)

	n := s.Node(3)
	s.KillNode(n.ID)
	must(t, os.RemoveAll(n.Broker.DataDir()))
	must(t, n.Broker.Format(limited(t)))
	began := time.Now()
	s.RestartNode(n.ID)
	s.WaitHealthyWithin(stepLimit)

	t.Logf("%d MiB in %d partitions: node %d copied %.0f MiB, and was healthy after %.0f s",
		size/mib, topics*refillTopicPartitions, n.ID, s.copied(n.ID)/mib, time.Since(began).Seconds())
	if s.copied(n.ID) < float64(size)/2 {
		t.Error("the node has copied less than half of the records from its peers")
	}
	for _, n := range s.Nodes {
		peak := harness.PeakResidentBytes(n.Proc.PID)
		t.Logf("peak memory of node %d: %d MiB", n.ID, peak/mib)
		if peak == 0 || peak > refillMemory {
			t.Errorf("node %d took %d MiB, want at most %d", n.ID, peak/mib, refillMemory/mib)
		}
	}
	s.VerifyWithin(stepLimit)
}

func refillTopic(n int) string { return fmt.Sprint("t", n) }

// fillEvenly writes one batch to each partition in turn.
func (s *site) fillEvenly(topics int, size int64) {
	value := make([]byte, refillRecordBytes)
	_, _ = rand.Read(value) // never fails (crypto/rand)
	cl := newClient(s.T, s.Node(1).KafkaAddr(), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(100*time.Millisecond))
	defer cl.Close()

	ctx := limited(s.T)
	var records []*kgo.Record
	total := int(size / refillRecordBytes)
	for i := range total {
		turn := i / refillBatchRecords
		records = append(records, &kgo.Record{Topic: refillTopic(turn / refillTopicPartitions % topics),
			Partition: int32(turn % refillTopicPartitions), Value: value})
		if len(records) == refillBatchRecords*refillTopicPartitions || i == total-1 {
			must(s.T, cl.ProduceSync(ctx, records...).FirstErr())
			records = nil
		}
	}
}
