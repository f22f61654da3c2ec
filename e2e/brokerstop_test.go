//go:build e2e

package e2e

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// TestPlainProducerThroughBrokerStop stops a leader's broker in order, under a producer that
// retries and is not idempotent. No record is lost or stored twice.
func TestPlainProducerThroughBrokerStop(t *testing.T) {
	c := harness.NewCluster(t)
	const topic, partitions, records = "plain", 6, 1500
	c.CreateTopic(c.Node(1), topic, partitions)
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(5),
		kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	h := harness.NewHistory(topic)
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() {
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for i := range int32(records) {
			<-tick.C
			n := h.Sent("plain", i%partitions)
			cl.Produce(ctx, &kgo.Record{Topic: topic, Partition: i % partitions, Value: []byte(harness.Payload("plain", n, i%partitions))}, func(r *kgo.Record, err error) {
				if err == nil {
					h.Ack("plain", n, r.Offset, time.Now())
				}
			})
		}
		if err := cl.Flush(ctx); err != nil {
			t.Error(err)
		}
	})
	if err := h.WaitAcks(ctx, partitions, time.Time{}, 50); err != nil {
		t.Fatal(err)
	}
	c.Node(2).Broker.Stop(t)
	sender.Wait()
	if sent, acked := h.Counts(); acked != records {
		t.Errorf("%d records sent, %d acknowledged", sent, acked)
	}
	c.WaitBrokersHold(c.Others(2), topic, h.Ends())
	dumps := c.ReadBrokers(c.Others(2), topic, partitions)
	(&plainProducer{h: h}).check(dumps, partitions).Report(t) // a retry may change the order
}
