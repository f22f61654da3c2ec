//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestAdoptionCompacted adopts a compacted topic: most offsets of it hold no
// record any more. Who reads it from a copy must see the records that are left,
// at their offsets, and nothing else.
func TestAdoptionCompacted(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	const partitions = 2
	kept := newKeyed("kept")
	var before harness.Dump
	c := harness.NewClusterWith(t, harness.ClusterOpts{Seed: func(c *harness.Cluster) {
		addr := c.Node(1).Broker.Addr()
		if err := createCompactedAt(ctx, addr, kept.topic, partitions); err != nil {
			t.Fatal(err)
		}
		kept.produce(t, []string{addr}, partitions, 1200)
		harness.WaitFor(t, "the broker to compact", 2*time.Minute, func(ctx context.Context) error {
			kept.produce(t, []string{addr}, partitions, 2) // what is in the newest segment stays
			d, err := harness.ReadBroker(ctx, addr, kept.topic, partitions)
			if err != nil {
				return err
			}
			for p := range d {
				if int64(len(d[p])) == kept.ends[p] {
					return errors.New("every offset holds a record still")
				}
			}
			before = d
			return nil
		})
	}})
	if outcomes, err := adopt(ctx, t, c.Node(2), kept.topic); err != nil {
		t.Fatalf("adopt: %+v, %v", outcomes, err)
	}
	for _, n := range c.Nodes {
		waitComplete(c, ctx, n, kept.topic, kept.ends)
	}
	c.WaitHealthy()
	c.Verify()
	t.Logf("%d of %d offsets held records when the topic was adopted", before.Records(), kept.ends[0]+kept.ends[1])
	kept.consume(ctx, t, c.Bootstrap(), nil)
	kept.produce(t, c.Bootstrap(), partitions, 100)
	c.KillNode(1)
	c.WaitLed(kept.topic, partitions)
	kept.consume(ctx, t, []string{c.Node(2).KafkaAddr(), c.Node(3).KafkaAddr()}, nil)
	c.RestartNode(1)
	c.WaitHealthy()
	c.Verify()
	c.Trusted(ctx)
}

// createCompactedAt creates a topic on one broker, which compacts it as soon as
// it can.
func createCompactedAt(ctx context.Context, addr, topic string, partitions int32) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(4)
	req.TimeoutMillis = 20_000
	tp := kmsg.NewCreateTopicsRequestTopic()
	tp.Topic, tp.NumPartitions, tp.ReplicationFactor = topic, partitions, 1
	for name, value := range map[string]string{"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01", "max.compaction.lag.ms": "1000"} {
		cfg := kmsg.NewCreateTopicsRequestTopicConfig()
		cfg.Name, cfg.Value = name, &value
		tp.Configs = append(tp.Configs, cfg)
	}
	req.Topics = append(req.Topics, tp)
	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, addr, req)
	if err == nil && (len(resp.Topics) != 1 || resp.Topics[0].ErrorCode != 0) {
		err = fmt.Errorf("create topic %s at %s: %s", topic, addr, harness.TopicError(resp.Topics))
	}
	return err
}
