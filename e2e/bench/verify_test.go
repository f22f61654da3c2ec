//go:build e2e

package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	verifiedPartitions  = 3
	verifiedRecordBytes = 1 << 10
	verifiedRound       = 2048 // records that are sent at once; a transaction has one round
)

// verifiedTopic is one of the three kinds of logs that lockstep verify compares in different ways.
type verifiedTopic struct {
	name, policy string
	percent      int // of the data
}

var verifiedTopics = []verifiedTopic{{"plain", "delete", 60}, {"compacted", "compact", 20}, {"transactional", "delete", 20}}

// TestBenchVerify is make bench-verify: lockstep verify beside one consumer that reads the same
// records from one broker after the other. Environment: BENCH_MIB (1024), BENCH_ROUNDS (3).
func TestBenchVerify(t *testing.T) {
	c, mib := harness.NewCluster(t), harness.EnvInt(t, "BENCH_MIB", 1024)
	records := 0
	for _, topic := range verifiedTopics {
		rounds := max(1, mib<<20/100*topic.percent/verifiedRecordBytes/verifiedRound)
		if err := topic.fill(t.Context(), c, rounds); err != nil {
			t.Fatalf("fill %s: %v", topic.name, err)
		}
		records += rounds * verifiedRound
	}
	c.WaitHealthyWithin(5 * time.Minute)
	for round := range harness.EnvInt(t, "BENCH_ROUNDS", 3) {
		began := time.Now()
		for _, n := range c.Nodes {
			if err := readVerified(t.Context(), n.Broker.Addr(), records); err != nil {
				t.Fatalf("read the broker of node %d: %v", n.ID, err)
			}
		}
		read := time.Since(began)
		c.VerifyWithin(10 * time.Minute)
		verified := time.Since(began) - read
		t.Logf("round %d, %d MiB: a consumer reads the three brokers in %.1f s, verify takes %.1f s: %.2f times as long",
			round+1, records*verifiedRecordBytes>>20, read.Seconds(), verified.Seconds(), verified.Seconds()/read.Seconds())
	}
}

func (v verifiedTopic) fill(ctx context.Context, c *harness.Cluster, rounds int) error {
	created, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, c.Node(1).KafkaAddr(), &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 60_000,
		Topics: []kmsg.CreateTopicsRequestTopic{{Topic: v.name, NumPartitions: verifiedPartitions, ReplicationFactor: 3,
			Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: &v.policy}}}}})
	if err == nil {
		err = kerr.ErrorForCode(created.Topics[0].ErrorCode)
	}
	if err != nil {
		return err
	}
	c.WaitLed(v.name, verifiedPartitions)
	// Batches have the size of the Java producer's default.
	opts := append(harness.ClientOpts(c.Bootstrap()), kgo.DefaultProduceTopic(v.name), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(16<<10))
	transactional := v.name == "transactional"
	if transactional {
		opts = append(opts, kgo.TransactionalID(v.name))
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	random := rand.NewChaCha8([32]byte{})
	for round := 0; round < rounds && err == nil; round++ {
		records := make([]*kgo.Record, verifiedRound)
		for i := range records {
			records[i] = &kgo.Record{Key: []byte(strconv.Itoa(round*verifiedRound + i)), Value: make([]byte, verifiedRecordBytes)}
			_, _ = random.Read(records[i].Value) // never fails
		}
		if transactional {
			err = cl.BeginTransaction()
		}
		err = errors.Join(err, cl.ProduceSync(ctx, records...).FirstErr())
		if transactional {
			err = errors.Join(err, cl.EndTransaction(ctx, kgo.TryCommit))
		}
	}
	return err
}

func readVerified(ctx context.Context, broker string, records int) error {
	opts := harness.ClientOpts([]string{broker})
	var names []string
	for _, topic := range verifiedTopics {
		names = append(names, topic.name)
	}
	cl, err := kgo.NewClient(append(opts, kgo.ConsumeTopics(names...))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	for records > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("%d records are left: %w", records, err)
		}
		records -= fetches.NumRecords()
	}
	return nil
}
