//go:build e2e

package bench

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// TestBenchRecover times a recovery of many partitions on Kafka, without a gap and with the default one. All times but the command's
// own count from the node's start. The cluster has one node, because a recovery does the same work for any number.
func TestBenchRecover(t *testing.T) {
	partitions := int32(harness.EnvInt(t, "BENCH_PARTITIONS", 1000))
	c := harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1})
	n := c.Node(1)
	createTopic := func(name string, partitions int32) {
		if err := harness.CreateTopic(t.Context(), n.KafkaAddr(), name, partitions, 1); err != nil {
			t.Fatal(err)
		}
	}
	createTopic("wide", partitions)
	n.Must(t, "status", "--wait", "5m")
	harness.ProduceAll(t, harness.NewHistory("wide"), c.Bootstrap(), "bench", partitions, 1)

	for round, flags := range [][]string{{"--skip-offsets", "0"}, nil} {
		n.StopProxy(t)
		began := time.Now()
		gaps := n.Recover(t, flags...)["wide"]
		recovered := time.Now()
		since := func() time.Duration { return harness.Ms(time.Since(recovered)) }

		n.StartProxy(t)
		n.Must(t, "status", "--wait", "30m")
		healthy := since()
		readRecords(t, c, "wide", (round+1)*int(partitions))
		read := since()

		fresh := fmt.Sprint("fresh-", round)
		createTopic(fresh, 1)
		harness.ProduceAll(t, harness.NewHistory(fresh), c.Bootstrap(), "bench", 1, 1)
		created := since()

		writeToEach(t, c, "wide", partitions)
		t.Logf("%d partitions with gaps of %d offsets: recover %s; until healthy %s, all old records are read %s, a new topic has a record %s, "+
			"each partition has a new record %s", partitions, gaps[0].Length, harness.Ms(recovered.Sub(began)), healthy, read, created, since())
	}
}

// readRecords reads a topic from its start, until it has that many records.
func readRecords(t *testing.T, c *harness.Cluster, topic string, records int) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	client, err := kgo.NewClient(append(harness.ClientOpts(c.Bootstrap()), kgo.ConsumeTopics(topic))...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	for records > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		records -= fetches.NumRecords()
	}
}

// writeToEach writes one record to each partition, however long their gaps take.
func writeToEach(t *testing.T, c *harness.Cluster, topic string, partitions int32) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	var records []*kgo.Record
	for partition := range partitions {
		records = append(records, &kgo.Record{Topic: topic, Partition: partition, Value: []byte("new")})
	}
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}
