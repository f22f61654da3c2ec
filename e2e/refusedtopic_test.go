//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestRefusedTopic: a broker holds a topic from before Lockstep, whose name Kafka
// takes for the same as a new one's. The new one is refused at once, with the
// name of the topic in the way, and nothing of it is left behind.
func TestRefusedTopic(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Seed: func(c *harness.Cluster) {
		if err := harness.CreateTopic(t.Context(), c.Node(2).Broker.Addr(), "orders.eu", 1, 1); err != nil {
			t.Fatal(err)
		}
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	begin := time.Now()
	err := harness.CreateTopic(ctx, c.Node(1).KafkaAddr(), "orders_eu", 3, 3)
	if err == nil || !strings.Contains(err.Error(), `node 2 holds a topic "orders.eu"`) {
		t.Errorf("create it: %v", err)
	}
	if took := time.Since(begin); took > 10*time.Second {
		t.Errorf("refused after %s", took)
	}
	if err := autoCreate(ctx, c.Node(3).KafkaAddr(), "orders_eu"); !errors.Is(err, kerr.InvalidTopicException) {
		t.Errorf("create it by Metadata: %v", err)
	}
	for _, n := range c.Nodes {
		if _, err := harness.Metadata(ctx, n.KafkaAddr(), "orders_eu"); !harness.IsUnknownTopic(err) {
			t.Errorf("node %d says of the refused topic: %v", n.ID, err)
		}
	}
	c.CreateTopic(c.Node(1), "orders_us", 3)
	// The brokers do not know it, so only the catalog can refuse this one.
	if err := harness.CreateTopic(ctx, c.Node(1).KafkaAddr(), "orders.us", 3, 3); err == nil {
		t.Error("two topics whose names are the same to Kafka")
	}
}

// autoCreate asks for a topic as a producer does, and returns what is wrong with it.
func autoCreate(ctx context.Context, addr, topic string) error {
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(8)
	req.AllowAutoTopicCreation = true
	rt := kmsg.NewMetadataRequestTopic()
	rt.Topic = &topic
	req.Topics = append(req.Topics, rt)
	resp, err := harness.RawCall[*kmsg.MetadataResponse](ctx, addr, req)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 {
		return fmt.Errorf("%d topics", len(resp.Topics))
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}
