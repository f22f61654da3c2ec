//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestFirstRecordWithoutAcks: a producer with acks 0 writes to a new topic, and then to a new
// partition of it, as soon as any node names the leader. It cannot retry, and loses nothing.
func TestFirstRecordWithoutAcks(t *testing.T) {
	const topics = 120
	c := harness.SharedCluster(t)
	lost := 0
	for i := range topics {
		topic, asked := fmt.Sprintf("first-%d", i), c.Nodes[i/3%3]
		if !writeAtOnce(t, c, asked, topic, 0) {
			lost++
		}
		if i%4 != 0 {
			continue
		}
		grow := kmsg.NewPtrCreatePartitionsRequest()
		grow.TimeoutMillis, grow.Topics = 30_000, []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 2}}
		grown := make(chan error, 1)
		go func() {
			_, err := harness.RawRoundTrip(t.Context(), asked.KafkaAddr(), grow)
			grown <- err
		}()
		if !writeAtOnce(t, c, asked, topic, 1) {
			lost++
		}
		if err := <-grown; err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d lost of the first records of %d topics and %d added partitions", lost, topics, topics/4)
}

// writeAtOnce asks a node until it names a partition's leader, and sends that one a record. It
// reports whether the record was stored.
func writeAtOnce(t *testing.T, c *harness.Cluster, asked *harness.Node, topic string, partition int32) bool {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	md := kmsg.NewPtrMetadataRequest()
	md.SetVersion(9)
	md.AllowAutoTopicCreation, md.Topics = true, []kmsg.MetadataRequestTopic{{Topic: &topic}}
	var leader *harness.Node
	err := harness.WaitUntil(ctx, time.Millisecond, func(ctx context.Context) error {
		resp, err := harness.RawCall[*kmsg.MetadataResponse](ctx, asked.KafkaAddr(), md)
		if err != nil {
			return err
		}
		if all := resp.Topics[0].Partitions; len(all) > int(partition) && all[partition].Leader > 0 {
			leader = c.Node(int(all[partition].Leader))
			return nil
		}
		return fmt.Errorf("%s/%d has no leader", topic, partition)
	})
	if err != nil {
		t.Fatal(err)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", leader.KafkaAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	produce := harness.RawProduceRequest(topic, partition, harness.FixedBatch("first").Encode(), 0)
	produce.Acks = 0
	if _, err = conn.Write(new(kmsg.RequestFormatter).AppendRequest(nil, produce, 0)); err == nil {
		_, err = harness.RoundTripOn(conn, harness.APIVersionsRequest(0)) // a failed Produce closes the connection first
	}
	var end int64
	if err == nil {
		end, err = harness.EndOffset(ctx, leader.Broker.Addr(), topic, partition)
	}
	if end != 1 {
		t.Errorf("node %d named node %d for %s/%d, whose log ends at %d: %v", asked.ID, leader.ID, topic, partition, end, err)
	}
	return end == 1
}
