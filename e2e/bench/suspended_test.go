//go:build e2e

package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// Goals for the time after a suspended broker continues.
const (
	authorizedWithin = 2 * time.Second
	servedWithin     = 10 * time.Second
)

const (
	// suspendedFor is longer than the node trusts a topic's config, so that it has to ask about every topic again.
	suspendedFor  = 11 * time.Second
	createdAtOnce = 500
)

// TestBenchSuspendedBroker is make bench-suspended: how soon a node serves again after its broker has missed a health check.
// The broker is Kafka with an authorizer. The cluster has one node, so that no other can serve in its place, and each partition
// is a topic with a record. Environment: BENCH_PARTITIONS (5,000), BENCH_ROUNDS (3).
func TestBenchSuspendedBroker(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1, Prepare: func(_ *testing.T, n *harness.Node) {
		n.Broker.Tuning = harness.BenchJVM
		n.Broker.Settings = []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"}
	}})
	n := c.Node(1)

	topics := make([]string, harness.EnvInt(t, "BENCH_PARTITIONS", 5000))
	for i := range topics {
		topics[i] = fmt.Sprintf("topic-%d", i)
	}
	began := time.Now()
	for some := range slices.Chunk(topics, createdAtOnce) {
		createWithOneRecord(t, n, some)
	}
	t.Logf("%d topics have a record after %.1f s", len(topics), time.Since(began).Seconds())

	for round := range harness.EnvInt(t, "BENCH_ROUNDS", 3) {
		suspendBroker(t, n)
		cpu := harness.CPUSeconds(n.Proc.PID)
		continued := time.Now()
		if err := n.Broker.Proc.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}

		harness.WaitFor(t, "an authorized client", harness.HealthyWithin, func(ctx context.Context) error { return findCoordinator(ctx, n) })
		authorized := time.Since(continued)
		harness.WaitFor(t, "a record from every partition", harness.HealthyWithin, func(ctx context.Context) error { return fetchFromAll(ctx, n, topics) })
		served := time.Since(continued)

		t.Logf("round %d: clients are authorized after %.1f s (goal: %s), and all %d partitions are served after %.1f s (goal: %s); the node used %.1f s of CPU",
			round+1, authorized.Seconds(), authorizedWithin, len(topics), served.Seconds(), servedWithin, harness.CPUSeconds(n.Proc.PID)-cpu)
	}
}

func createWithOneRecord(t *testing.T, n *harness.Node, topics []string) {
	create := &kmsg.CreateTopicsRequest{Version: 5, TimeoutMillis: 60_000}
	produce := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 30_000}
	record := []kmsg.ProduceRequestTopicPartition{{Records: harness.FixedBatch("record").Encode()}}
	for _, topic := range topics {
		create.Topics = append(create.Topics, harness.NewTopic(topic, 1))
		produce.Topics = append(produce.Topics, kmsg.ProduceRequestTopic{Topic: topic, Partitions: record})
	}

	created, err := harness.RawCall[*kmsg.CreateTopicsResponse](t.Context(), n.KafkaAddr(), create)
	if err != nil {
		t.Fatal(err)
	}
	for _, topic := range created.Topics {
		if err := kerr.ErrorForCode(topic.ErrorCode); err != nil {
			t.Fatalf("create %s: %v", topic.Topic, err)
		}
	}

	harness.WaitFor(t, "a record in each new topic", harness.HealthyWithin, func(ctx context.Context) error {
		produced, err := harness.RawCall[*kmsg.ProduceResponse](ctx, n.KafkaAddr(), produce)
		if err != nil {
			return err
		}
		produce.Topics = nil
		for _, topic := range produced.Topics {
			if failed := kerr.ErrorForCode(topic.Partitions[0].ErrorCode); failed != nil {
				produce.Topics = append(produce.Topics, kmsg.ProduceRequestTopic{Topic: topic.Topic, Partitions: record})
				err = fmt.Errorf("produce to %s: %w", topic.Topic, failed)
			}
		}
		return err
	})
}

// suspendBroker returns when the broker has been suspended for a while, and its node has noticed.
func suspendBroker(t *testing.T, n *harness.Node) {
	const down = "broker health changed: up=false"
	before := len(n.LogLines(down))
	if err := n.Broker.Proc.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	harness.Pause(t.Context(), suspendedFor)
	if len(n.LogLines(down)) == before {
		t.Fatal("the node has not noticed that its broker is suspended")
	}
}

// findCoordinator fails while the node cannot authorize clients.
func findCoordinator(ctx context.Context, n *harness.Node) error {
	found, err := harness.RawCall[*kmsg.FindCoordinatorResponse](ctx, n.KafkaAddr(), &kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: "billing"})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(found.ErrorCode)
}

// fetchFromAll asks for some topics at a time, and stops at the first failure, so that polling takes little CPU from the node.
func fetchFromAll(ctx context.Context, n *harness.Node, topics []string) error {
	first := kmsg.NewFetchRequestTopicPartition()
	first.PartitionMaxBytes = 1024
	for some := range slices.Chunk(topics, createdAtOnce) {
		req := kmsg.NewPtrFetchRequest()
		req.Version = 11
		for _, topic := range some {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{first}})
		}

		fetched, err := harness.RawCall[*kmsg.FetchResponse](ctx, n.KafkaAddr(), req)
		if err != nil {
			return err
		}
		if len(fetched.Topics) != len(some) {
			return errors.New("the response to Fetch does not have all topics")
		}
		for _, topic := range fetched.Topics {
			if p := topic.Partitions[0]; len(p.RecordBatches) == 0 {
				return fmt.Errorf("%s returns no record: %s", topic.Topic, harness.CodeName(p.ErrorCode))
			}
		}
	}
	return nil
}
