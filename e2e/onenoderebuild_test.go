//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// oneNodeRun is a cluster of one with a backup.
type oneNodeRun struct {
	gapRun
	node *harness.Node
}

func newOneNodeRun(t *testing.T, o harness.ClusterOpts) *oneNodeRun {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	settings := []string{"backup.to=" + t.TempDir(), "backup.key_file=none"}
	o.Begin = 1
	o.Settings = func(*harness.Node) []string { return settings }
	c := harness.NewClusterWith(t, o)
	return &oneNodeRun{gapRun{Cluster: c, t: t, ctx: ctx}, c.Node(1)}
}

func (r *oneNodeRun) create(topic string, partitions int32, configs ...string) {
	_, err := harness.RawCall[*kmsg.CreateTopicsResponse](r.ctx, r.node.KafkaAddr(),
		&kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{harness.NewTopic(topic, partitions, configs...)}})
	r.must(err)
	r.WaitLed(topic, partitions)
}

func (r *oneNodeRun) writeDirectly(topic, value string) {
	cl := r.client([]string{r.node.Broker.Addr()}, harness.BrokerVersions(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer cl.Close()
	r.must(cl.ProduceSync(r.ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
}

func (r *oneNodeRun) awaitAdvice(topic string) {
	r.t.Helper()
	harness.WaitFor(r.t, "the advice to rebuild", time.Minute, func(ctx context.Context) error {
		if out, _ := r.node.CLI(ctx, "status"); !strings.Contains(out, "lockstep rebuild "+topic) {
			return errors.New(out)
		}
		return nil
	})
}

func (r *oneNodeRun) topicID(topic string) [16]byte {
	resp, err := harness.RawCall[*kmsg.MetadataResponse](r.ctx, r.node.KafkaAddr(),
		&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}})
	r.must(err)
	return resp.Topics[0].TopicID
}

// wantValues reads partition 0 as a read_committed consumer, up to the value "new", whose offset it returns.
func (r *oneNodeRun) wantValues(topic string, from int64, want ...string) int64 {
	r.t.Helper()
	got, last := r.readUntilNew(r.client(r.Bootstrap(), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(from)}})))
	if !slices.Equal(got, want) {
		r.t.Errorf("%s has %q from offset %d, want %q", topic, got, from, want)
	}
	return last
}

// TestOneNodeRebuild writes directly to the only broker while clients run, so that committed batches land at other offsets. After
// the rebuild every record is there once, at the offset that its producer was told.
func TestOneNodeRebuild(t *testing.T) {
	r := newOneNodeRun(t, harness.ClusterOpts{})
	const topic, partitions = "orders", 3
	r.create(topic, partitions)
	w := harness.StartWorkload(t, r.Bootstrap(), topic, partitions, 10*time.Millisecond, "a", "b")
	r.must(w.H.WaitAcks(r.ctx, partitions, time.Now(), 20))
	member := r.client(r.Bootstrap(), kgo.ConsumerGroup("members"), kgo.ConsumeTopics(topic), kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()))
	defer member.Close()
	seen := make(map[string]int)
	poll := func() {
		member.PollFetches(r.ctx).EachRecord(func(record *kgo.Record) { seen[string(record.Value)]++ })
		r.must(r.ctx.Err())
	}
	poll()
	_, err := harness.RawCall[*kmsg.OffsetCommitResponse](r.ctx, r.node.KafkaAddr(),
		&kmsg.OffsetCommitRequest{Version: 6, Group: "idle", Generation: -1, Topics: harness.CommitOf(topic, 0, 7)})
	r.must(err)
	id := r.topicID(topic)
	epochs, err := harness.LeaderEpochs(r.ctx, r.node.KafkaAddr(), topic)
	r.must(err)

	direct := harness.Payload("direct", w.H.Sent("direct", 0), 0)
	r.writeDirectly(topic, direct)
	r.awaitAdvice(topic)
	r.node.Must(t, "rebuild", topic)
	r.must(w.H.WaitAcks(r.ctx, partitions, time.Now(), 20))
	r.must(w.StopProducing(r.ctx))
	r.must(w.WaitConsumed(r.ctx))
	dumps := r.ReadBrokers(r.Nodes, topic, partitions)
	w.H.Check(dumps, partitions).Report(t)
	for len(seen) < dumps[1].Records() {
		poll()
	}

	if seen[direct] == 0 || r.topicID(topic) != id {
		t.Errorf("the direct write was read %d times, and the topic id %x became %x", seen[direct], id, r.topicID(topic))
	}
	if offsets, err := harness.CommittedOffsets(r.ctx, r.node.KafkaAddr(), "idle", topic, 1); err != nil || offsets[0] != 7 {
		t.Errorf("the committed offset 7 became %v: %v", offsets, err)
	}
	if now, err := harness.LeaderEpochs(r.ctx, r.node.KafkaAddr(), topic); err != nil || now[0] <= epochs[0] {
		t.Errorf("the leader epochs %v became %v: %v", epochs, now, err)
	}

	r.KillNode(1)
	r.RestartNode(1)
	r.node.Must(t, "status", "--wait", "2m")
	r.node.Must(t, "backup", "now")
	r.node.Must(t, "restore", "--topic", topic, "--as", "copy", "--yes")
	r.must(harness.SameDump(dumps[1], r.ReadBrokers(r.Nodes, "copy", partitions)[1], partitions))
}

// TestOneNodeRebuildEndsTransactions has a transaction that is open, and one that is committed although the quarantined partition
// cannot take its marker. Both also wrote to a second topic. A share group keeps its progress.
func TestOneNodeRebuildEndsTransactions(t *testing.T) {
	r := newOneNodeRun(t, harness.ClusterOpts{})
	topics := []string{"orders", "other"}
	for _, topic := range topics {
		r.create(topic, 1)
	}
	r.must(shares.Configure(r.ctx, r.node.KafkaAddr(), "queue", "share.auto.offset.reset", "earliest", "share.isolation.level", "read_committed"))
	r.write(r.Bootstrap(), "old", topics...)
	queue := r.client(r.Bootstrap(), kgo.ShareGroup("queue"), kgo.ConsumeTopics("orders"))
	queue.PollFetches(r.ctx).EachRecord(func(record *kgo.Record) { record.Ack(kgo.AckAccept) })
	r.must(queue.FlushAcks(r.ctx))
	queue.Close()

	producers := make(map[string]*kgo.Client)
	begin := func(id, value string) {
		r.must(producers[id].BeginTransaction())
		for _, topic := range topics {
			r.must(producers[id].ProduceSync(r.ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
		}
	}
	for _, id := range []string{"committed", "open"} {
		producers[id] = r.client(r.Bootstrap(), kgo.TransactionalID(id), kgo.TransactionTimeout(5*time.Minute))
		defer producers[id].Close()
		begin(id, id)
	}
	r.node.StopProxy(t)
	r.writeDirectly("orders", "direct")
	r.node.StartProxy(t)
	r.awaitAdvice("orders")
	ended := make(chan error, 1)
	go func() { ended <- producers["committed"].EndTransaction(r.ctx, kgo.TryCommit) }()
	harness.WaitFor(t, "the marker in the other topic", time.Minute, func(ctx context.Context) error {
		if end, err := harness.ListOffset(ctx, r.node.KafkaAddr(), "other", 0, -1); end != 4 {
			return errors.Join(fmt.Errorf("it ends at %d", end), err)
		}
		return nil
	})

	r.node.Must(t, "rebuild", "orders")
	r.must(<-ended)
	if err := producers["open"].EndTransaction(r.ctx, kgo.TryCommit); err == nil {
		t.Error("a transaction was committed although its records were aborted")
	}
	begin("committed", "new")
	r.must(producers["committed"].EndTransaction(r.ctx, kgo.TryCommit))
	r.wantValues("orders", 0, "old", "committed", "direct", "new")
	r.wantValues("other", 0, "old", "committed", "new")
	r.wantQueue("orders", "committed", "direct", "new")
	r.node.Must(t, "status", "--wait", "1m")
}

// TestOneNodeRebuildAfterALoss lets the broker lose a topic. A client then creates it there again, with fewer records and partitions.
func TestOneNodeRebuildAfterALoss(t *testing.T) {
	r := newOneNodeRun(t, harness.ClusterOpts{Embedded: true})
	const topic = "orders"
	r.create(topic, 2)
	h := harness.NewHistory(topic)
	harness.ProduceAll(t, h, r.Bootstrap(), "lost", 2, 5)
	r.node.StopProxy(t)
	r.must(harness.DeleteTopic(r.ctx, r.node.Broker.Addr(), topic))
	_, err := harness.RawCall[*kmsg.CreateTopicsResponse](r.ctx, r.node.Broker.Addr(),
		&kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{harness.NewTopic(topic, 1)}})
	r.must(err)
	r.writeDirectly(topic, "direct")
	r.node.StartProxy(t)
	r.awaitAdvice(topic)

	if out, err := r.node.CLI(r.ctx, "rebuild", topic); err == nil || !strings.Contains(out+err.Error(), "offsets 0-4 of partition 1") {
		t.Fatalf("without --accept-loss: %s %v", out, err)
	}
	if out := r.node.Must(t, "rebuild", topic, "--accept-loss"); !strings.Contains(out, "saved: 5 records of orders/1") {
		t.Errorf("the records in the Raft log were not saved: %s", out)
	}
	cl := r.client(r.Bootstrap(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer cl.Close()
	for _, partition := range slices.Sorted(maps.Keys(h.Ends())) {
		record, err := cl.ProduceSync(r.ctx, &kgo.Record{Topic: topic, Partition: partition, Value: []byte("new")}).First()
		if err != nil || record.Offset < h.Ends()[partition] {
			t.Errorf("partition %d continues at offset %d: %v", partition, record.Offset, err)
		}
	}
	r.wantValues(topic, 0, "direct", "new")
	r.wantValues(topic, 5, "new")
	r.node.Must(t, "status", "--wait", "1m")
}

// TestOneNodeRebuildThroughKills kills the node at ever later Raft entries of the rebuild, until one runs to its end. Each time a
// batch waits that the broker has appended at the wrong offset, and that its producer retries.
func TestOneNodeRebuildThroughKills(t *testing.T) {
	r := newOneNodeRun(t, harness.ClusterOpts{Embedded: true, Program: &harness.Sabotaged, Prepare: func(_ *testing.T, n *harness.Node) {
		n.Env = []string{harness.FailpointVariable + "=" + n.FailpointFile()}
	}})
	const topic, partitions = "orders", 3
	r.create(topic, partitions)
	producer := r.client(r.Bootstrap(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1), kgo.AlwaysRetryEOF())
	defer producer.Close()
	r.must(producer.ProduceSync(r.ctx, &kgo.Record{Topic: topic, Value: []byte("old")}).FirstErr())

	want := []string{"old"}
	for nth, killed := 1, true; killed; nth++ {
		r.writeDirectly(topic, "direct")
		acknowledged := make(chan error, 1)
		producer.Produce(r.ctx, &kgo.Record{Topic: topic, Value: []byte("retried")}, func(_ *kgo.Record, err error) { acknowledged <- err })
		want = append(want, "direct", "retried")
		r.awaitAdvice(topic)

		r.node.ArmFailpoint(t, "apply-after", nth, "kill")
		_, _ = r.node.CLI(r.ctx, "rebuild", topic) // it fails if the node is killed
		killed = r.node.FailpointHit() != ""
		if entries := 2*partitions + 3; !killed && nth <= entries { // a Close and an Open in each group, and three in the catalog
			t.Fatalf("the node was not killed at entry %d of at least %d", nth, entries)
		}
		r.must(r.node.Proc.Kill9())
		r.must(os.RemoveAll(r.node.FailpointFile()))
		r.node.StartProxy(t)
		harness.WaitFor(t, "the end of the quarantine", time.Minute, func(ctx context.Context) error {
			out, err := r.node.CLI(ctx, "status", "--wait", "1s")
			if strings.Contains(out, "lockstep rebuild") {
				_, err = r.node.CLI(ctx, "rebuild", topic)
			}
			return err
		})
		r.must(<-acknowledged)
	}
	r.must(producer.ProduceSync(r.ctx, &kgo.Record{Topic: topic, Value: []byte("new")}).FirstErr())
	r.wantValues(topic, 0, append(want, "new")...)
}
