package main

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/internal/admin"
	"lockstep/internal/backup/restore"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// sendBatch sends a batch of an idempotent producer to partition 0 of orders, through the partition's leader. As any producer does,
// it sends the batch again after a retriable error, because the leader may learn of a new partition later than node 1.
func (c *inCluster) sendBatch(producer int64, sequence int32) (got kmsg.ProduceResponseTopicPartition) {
	c.t.Helper()
	batch := clustertest.Batch(producer, sequence, fmt.Sprint("batch-", sequence))
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 30_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}}
	versions := kgo.MaxVersions(kversion.V3_0_0()) // these name the topic

	for range watch.Retries(c.ctx, 20*time.Millisecond, time.Second) {
		leader := c.led(1, "orders")[0]
		resp, err := req.RequestWith(c.ctx, c.client(c.kafka(leader), versions).SeedBrokers()[0])
		c.must(err)
		got = resp.Topics[0].Partitions[0]
		if !kerr.IsRetriable(kerr.ErrorForCode(got.ErrorCode)) {
			break
		}
	}
	return got
}

// recreateOrders lets the backup store three records of orders, and then deletes the topic and creates it again. It returns those
// records, and a function that sends a batch of a new idempotent producer and requires its offset.
func (c *inCluster) recreateOrders() (old []string, send func(sequence int32, offset int64)) {
	c.awaitOutput(1, statusCommand, nil, 0, `backup: complete`)
	c.createTopic(1, "orders", 1)
	old = c.produce(c.client(c.kafka(1)), "orders", "old", 1, 3)[0]
	c.prints(1, backupCommand, []string{"now"}, 0)
	c.deleteTopic(1, "orders")

	// The batches of sendBatch are dated 1970, so any limit of retention would remove them at its next check.
	created := c.request(1, &kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: "orders", NumPartitions: 1, ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms", Value: new("-1")}},
	}}})
	c.must(kerr.ErrorForCode(created.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode))

	producer := c.request(1, kmsg.NewPtrInitProducerIDRequest()).(*kmsg.InitProducerIDResponse)
	c.must(kerr.ErrorForCode(producer.ErrorCode))
	return old, func(sequence int32, offset int64) {
		c.t.Helper()
		if got := c.sendBatch(producer.ProducerID, sequence); got.ErrorCode != 0 || got.BaseOffset != offset {
			c.t.Errorf("batch %d is at offset %d, want %d: %v", sequence, got.BaseOffset, offset, kerr.ErrorForCode(got.ErrorCode))
		}
	}
}

// The producer has lost its responses, and is not heard again until the restore is over.
func TestRetryAfterARestoreIsStoredOnce(t *testing.T) {
	c := startConfigured(t, 0, withBackup(t, t.TempDir()))
	want, send := c.recreateOrders()
	send(0, 0)
	send(1, 1)
	want = append(want, "batch-0", "batch-1")
	want = append(want, c.produce(c.client(c.kafka(1)), "orders", "other", 1, 2)[0]...)

	c.prints(2, restoreCommand, []string{"orders", "--yes"}, 0, `0 to 3 become 3 to 6`)
	send(0, 3)
	send(1, 4)
	send(2, 7)
	want = append(want, "batch-2")
	if got := c.read(c.kafka(1), "orders", 0, len(want)); !slices.Equal(got, want) {
		t.Errorf("the topic has %q", got)
	}
	c.identical()
}

// The records are removed between the plan and the restore, as Kafka Streams removes those that it has read.
func TestRetryOfARemovedBatchIsRecognizedAfterARestore(t *testing.T) {
	c := startConfigured(t, 0, withBackup(t, t.TempDir()))
	want, send := c.recreateOrders()
	send(0, 0)
	send(1, 1)

	client, addr := admin.NewClient(nil), c.nodes[2].cfg.Admin.Listen
	defer client.Close()
	plan, err := client.PlanRestore(c.ctx, addr, restore.Request{Topic: "orders"})
	c.must(err)
	c.deleteRecords("orders", 2)
	c.must(client.StartRestore(c.ctx, addr, plan.ID))
	c.shown(1, "the restored topic", func(v *proxy.View) bool {
		topic := v.Topics.Named("orders")
		return topic != nil && topic.ID != plan.Merge.InUse
	})

	send(0, 3)
	send(1, 4)
	send(2, 5)
	want = append(want, "batch-2")
	if got, _ := c.valuesUpTo("orders", "batch-2"); !slices.Equal(got, want) {
		t.Errorf("the topic has %q", got)
	}
	c.identical()
}
