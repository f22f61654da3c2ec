//go:build e2e

package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

const decompressedLimit = "max.decompressed.message.bytes"

// TestIgnoredConfigs adopts from brokers with configs of Kafka 4.4 that the cluster does not obey. The doctor and the adoption name
// them, and no broker refuses a committed batch for them.
func TestIgnoredConfigs(t *testing.T) {
	ctx := t.Context()
	c := harness.NewClusterWith(t, harness.ClusterOpts{Prepare: func(t *testing.T, n *harness.Node) {
		n.Broker.Dist = harness.KafkaRelease(t, harness.NewestKafka)
		n.Broker.Settings = append(n.Broker.Settings, decompressedLimit+"=2000")
	}})
	first := c.Node(1).Broker.Addr()
	err := errors.Join(harness.CreateLocalTopic(ctx, first, "old", 1), shares.Configure(ctx, first, "app", "streams.rack.aware.assignment.tags", "zone"))
	if err != nil {
		t.Fatal(err)
	}
	alterTopicAt(t, ctx, first, "old", 0, map[string]string{decompressedLimit: "1000"})
	if err := produceCompressible(ctx, first, "old"); !errors.Is(err, kerr.InvalidRecord) {
		t.Fatalf("the broker itself says %v to a large record", err)
	}

	found := c.Node(1).Findings(ctx, t, 0)
	said := c.Node(2).Must(t, "adopt", "old")
	t.Log(said)
	for _, want := range []string{
		`setting "max.decompressed.message.bytes"`,
		`topic config "max.decompressed.message.bytes" of "old"`,
		`group config "streams.rack.aware.assignment.tags" of "app"`,
	} {
		harness.Says(t, found, "warning", want)
		if !strings.Contains(said, want) {
			t.Errorf("the adoption does not name the %s", want)
		}
	}

	c.CreateTopic(c.Node(1), "new", 1)
	for _, topic := range []string{"old", "new"} {
		if err := produceCompressible(ctx, c.Node(1).KafkaAddr(), topic); err != nil {
			t.Fatal(err)
		}
		c.WaitBrokersHold(c.Nodes, topic, map[int32]int64{0: 1})
		expectNoOwnConfigs(t, c.Node(1).KafkaAddr(), topic)
	}
	c.WaitHealthy()
	c.Verify()
}

func produceCompressible(ctx context.Context, addr, topic string) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ProducerBatchCompression(kgo.GzipCompression()))
	if err != nil {
		return err
	}
	defer cl.Close()

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: make([]byte, 100_000)}).FirstErr()
}

// expectNoOwnConfigs fails if a tool that declares the topic would find something to remove.
func expectNoOwnConfigs(t *testing.T, addr, topic string) {
	t.Helper()
	for _, config := range configsAt(t, addr, kmsg.ConfigResourceTypeTopic, topic) {
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			t.Errorf("topic %s is shown with its own %s", topic, config.Name)
		}
	}
}

func configsAt(t *testing.T, addr string, kind kmsg.ConfigResourceType, name string) []kmsg.DescribeConfigsResponseResourceConfig {
	t.Helper()
	req := &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}}}
	resp, err := harness.RawCall[*kmsg.DescribeConfigsResponse](t.Context(), addr, req)
	if err != nil || len(resp.Resources[0].Configs) == 0 {
		t.Fatalf("describe %s %s: %+v, %v", kind, name, resp, err)
	}
	return resp.Resources[0].Configs
}
