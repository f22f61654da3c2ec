//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// theirSettings are of a server.properties that is not Kafka's defaults.
var theirSettings = []string{
	"log.cleanup.policy=compact", "log.retention.ms=3000", "log.roll.ms=1000", "message.max.bytes=200000",
	"log.message.timestamp.before.max.ms=3600000", "log.message.timestamp.after.max.ms=60000",
	"log.cleaner.min.cleanable.ratio=0.01", "log.cleaner.max.compaction.lag.ms=1000", "log.cleaner.delete.retention.ms=5000",
	"log.segment.bytes=67108864", "log.index.interval.bytes=8192",
}

// TestBrokersSettings: topics behave as on a plain broker with the same
// server.properties, and are described as there, through every node.
func TestBrokersSettings(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	c := harness.NewClusterWith(t, harness.ClusterOpts{Settings: func(*harness.Node) []string { return []string{"recovery.scrub_interval=2s"} },
		Prepare: func(t *testing.T, n *harness.Node) {
			compactsAtOnce(t, n)
			n.Broker.Settings = append(n.Broker.Settings, theirSettings...)
		}})
	bare := harness.MakeBroker(t, filepath.Join(c.Dir, "bare"), 77)
	bare.Settings = append(bare.Settings, theirSettings...)
	if err := errors.Join(bare.Format(ctx), bare.Start(ctx)); err != nil {
		t.Fatal(err)
	}
	for _, addr := range []string{bare.Addr(), c.Node(2).KafkaAddr()} {
		createWith(ctx, t, addr, "plain")
		createWith(ctx, t, addr, "own", "cleanup.policy", "delete", "max.message.bytes", "300000", "segment.ms", " 1500 ")
	}
	c.WaitLed("own", 1)
	waitDescribed(c, ctx, t, bare, "plain", "own")
	sameJudgement(ctx, t, bare.Addr(), c.Node(3).KafkaAddr())

	for _, topic := range []string{"plain", "own"} {
		for name, r := range map[string]*kgo.Record{
			"without a key":   {Value: []byte("v")},
			"large":           {Key: []byte("k"), Value: bytes.Repeat([]byte("0123456789abcdef"), 250_000/16)},
			"from long ago":   {Key: []byte("k"), Timestamp: time.Now().Add(-2 * time.Hour)},
			"from the future": {Key: []byte("k"), Timestamp: time.Now().Add(10 * time.Minute)},
			"good":            {Key: []byte("k"), Value: []byte("v")},
		} {
			r.Topic = topic
			want, got := sendOne(ctx, []string{bare.Addr()}, *r), sendOne(ctx, c.Bootstrap(), *r)
			if kafkaCode(got) != kafkaCode(want) {
				t.Errorf("a record %s for %s: %v, from a plain broker %v", name, topic, got, want)
			}
		}
	}
	k := newKeyed("plain")
	k.produce(t, c.Bootstrap(), 1, 600)
	k.awaitHoles(ctx, t, c)
	harness.WaitFor(t, "retention on every broker", time.Minute, func(ctx context.Context) error {
		for _, n := range c.Nodes {
			if start, err := harness.ListOffset(ctx, n.Broker.Addr(), "own", 0, -2); err != nil || start == 0 {
				return fmt.Errorf("broker %d begins at %d: %w", n.ID, start, err)
			}
		}
		return nil
	})
	c.Verify()

	for _, addr := range []string{bare.Addr(), c.Node(1).KafkaAddr()} {
		alterBrokers(ctx, t, addr, map[string]string{"log.retention.ms": "900000", "message.max.bytes": "150000"})
	}
	waitDescribed(c, ctx, t, bare, "plain", "own")
	if err := sendOne(ctx, c.Bootstrap(), kgo.Record{Topic: "plain", Key: []byte("k"), Value: make([]byte, 180_000)}); !errors.Is(err, kerr.MessageTooLarge) {
		t.Errorf("above the new message.max.bytes: %v", err)
	}
	notQuarantined(c)
}

// TestBrokersThatDiffer: where the brokers' files contradict each other, nothing is
// lost or refused by one of them alone, every node says the same, and the doctor
// names each difference.
func TestBrokersThatDiffer(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	files := map[int][]string{
		1: {"log.cleanup.policy=compact", "message.max.bytes=100000", "log.cleaner.min.cleanable.ratio=0.01", "log.cleaner.max.compaction.lag.ms=1000"},
		2: {"log.retention.ms=1000", "log.message.timestamp.before.max.ms=1000"},
		3: {"message.max.bytes=3000000"},
	}
	c := harness.NewClusterWith(t, harness.ClusterOpts{Settings: func(*harness.Node) []string { return []string{"recovery.scrub_interval=2s"} },
		Prepare: func(t *testing.T, n *harness.Node) {
			compactsAtOnce(t, n)
			n.Broker.Settings = append(append(n.Broker.Settings, "log.roll.ms=1000"), files[n.ID]...)
		}})
	const partitions = 6 // led by all nodes
	c.CreateTopic(c.Node(1), "plain", partitions)
	if err := sendKeyless(ctx, c.Bootstrap(), "plain", partitions, 30); err != nil {
		t.Error(err)
	}
	for p := range int32(partitions) {
		if err := sendOne(ctx, c.Bootstrap(), kgo.Record{Topic: "plain", Partition: p, Value: bytes.Repeat([]byte("x"), 2_000_000), Timestamp: time.Now().Add(-time.Hour)}); err != nil {
			t.Errorf("partition %d: %v", p, err)
		}
	}
	k := newKeyed("plain")
	for range 4 {
		k.produce(t, c.Bootstrap(), partitions, 100)
		<-time.After(1200 * time.Millisecond) // the brokers cut a segment a second after its first record
	}
	c.WaitBrokersHold(c.Nodes, "plain", k.ends)
	for id, d := range c.ReadBrokers(c.Nodes, "plain", partitions) {
		for p, end := range k.ends {
			if int64(len(d[p])) != end {
				t.Errorf("broker %d has %d records of %d in partition %d", id, len(d[p]), end, p)
			}
		}
	}
	first := describeTopic(ctx, t, c.Node(1).KafkaAddr(), "plain")
	for _, n := range c.Nodes {
		for name, said := range describeTopic(ctx, t, n.KafkaAddr(), "plain") {
			if value, _, _ := strings.Cut(said, " "); !strings.HasPrefix(first[name], value+" ") {
				t.Errorf("%s is %s on node %d and %s on node 1", name, said, n.ID, first[name])
			}
		}
	}
	found := c.Node(2).Findings(ctx, t, 0)
	for _, name := range []string{"log.cleanup.policy", "message.max.bytes", "log.retention.ms", "log.message.timestamp.before.max.ms"} {
		harness.Says(t, found, "warning", name+" differs: ")
	}
	c.Verify()
	notQuarantined(c)
}

// kafkaCode is the error code that a client was told, 0 if none.
func kafkaCode(err error) int16 {
	if ke, ok := errors.AsType[*kerr.Error](err); ok {
		return ke.Code
	}
	return 0
}

func notQuarantined(c *harness.Cluster) {
	c.T.Helper()
	for _, line := range []string{"partition quarantined", "refuses a committed batch"} {
		if lines := c.LogLines(line); len(lines) > 0 {
			c.T.Errorf("%d times, first: %s", len(lines), lines[0])
		}
	}
}

// waitDescribed waits until every node describes topics as the plain broker does.
func waitDescribed(c *harness.Cluster, ctx context.Context, t *testing.T, bare *harness.Broker, topics ...string) {
	t.Helper()
	for _, topic := range topics {
		want := describeTopic(ctx, t, bare.Addr(), topic)
		for _, n := range c.Nodes {
			harness.WaitFor(t, fmt.Sprintf("node %d to describe %s as a plain broker", n.ID, topic), 30*time.Second, func(ctx context.Context) error {
				got := describeTopic(ctx, t, n.KafkaAddr(), topic)
				for _, name := range slices.Sorted(maps.Keys(want)) {
					if got[name] != want[name] {
						return fmt.Errorf("%s is %s, a plain broker says %s", name, got[name], want[name])
					}
				}
				return nil
			})
		}
	}
}

// describeTopic returns each setting's value, source and synonyms.
func describeTopic(ctx context.Context, t *testing.T, addr, topic string) map[string]string {
	t.Helper()
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.SetVersion(4)
	req.IncludeSynonyms = true
	res := kmsg.NewDescribeConfigsRequestResource()
	res.ResourceType, res.ResourceName = kmsg.ConfigResourceTypeTopic, topic
	req.Resources = append(req.Resources, res)
	resp, err := harness.RawCall[*kmsg.DescribeConfigsResponse](ctx, addr, req)
	if err != nil || len(resp.Resources) != 1 || resp.Resources[0].ErrorCode != 0 {
		t.Fatalf("describe %s at %s: %+v, %v", topic, addr, resp, err)
	}
	out := make(map[string]string)
	for _, s := range resp.Resources[0].Configs {
		said := fmt.Sprintf("%s %v", *s.Value, s.Source)
		for _, syn := range s.ConfigSynonyms {
			said += fmt.Sprintf(" %s=%s (%v)", syn.Name, *syn.Value, syn.Source)
		}
		out[s.Name] = said
	}
	return out
}

// createWith creates a topic of one partition; settings are names and values.
func createWith(ctx context.Context, t *testing.T, addr, topic string, settings ...string) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(5)
	req.TimeoutMillis, req.Topics = 20_000, append(req.Topics, harness.NewTopic(topic, 1, settings...))
	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, addr, req)
	if err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatalf("create %s at %s: %+v, %v", topic, addr, resp, err)
	}
}

// sendOne sends one record and returns what the cluster has against it.
func sendOne(ctx context.Context, bootstrap []string, r kgo.Record) error {
	cl, err := kgo.NewClient(append(harness.ClientOpts(bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(4<<20))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	return cl.ProduceSync(ctx, &r).FirstErr()
}

// alterBrokers changes what all brokers have by default.
func alterBrokers(ctx context.Context, t *testing.T, addr string, config map[string]string) {
	t.Helper()
	code := alterResource(ctx, t, addr, kmsg.ConfigResourceTypeBroker, "", config, false)
	if code != 0 {
		t.Fatalf("alter the default of all brokers at %s: code %d", addr, code)
	}
}

func alterResource(ctx context.Context, t *testing.T, addr string, kind kmsg.ConfigResourceType, name string, config map[string]string, validateOnly bool) int16 {
	t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.SetVersion(1)
	req.ValidateOnly = validateOnly
	res := kmsg.NewIncrementalAlterConfigsRequestResource()
	res.ResourceType, res.ResourceName = kind, name
	for name, value := range config {
		cfg := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		cfg.Name, cfg.Value = name, new(value)
		res.Configs = append(res.Configs, cfg)
	}
	req.Resources = append(req.Resources, res)
	resp, err := harness.RawCall[*kmsg.IncrementalAlterConfigsResponse](ctx, addr, req)
	if err != nil || len(resp.Resources) != 1 {
		t.Fatalf("alter %s at %s: %+v, %v", name, addr, resp, err)
	}
	return resp.Resources[0].ErrorCode
}

// sameJudgement has values of every kind judged by a plain broker and by a node.
func sameJudgement(ctx context.Context, t *testing.T, bare, node string) {
	t.Helper()
	for name, values := range map[string][]string{
		"cleanup.policy":                        {"", " compact , delete ", "Compact", "compact,compact", "compact,", "none"},
		"compression.type":                      {"GZIP", " gzip ", "none", ""},
		"compression.gzip.level":                {"0", "-1", "+5"},
		"message.timestamp.type":                {"createtime", " CreateTime"},
		"unclean.leader.election.enable":        {"True", " TRUE ", "yes", "1"},
		"retention.ms":                          {" 1000 ", "1e3", "1_000", "-2", "1000L", "", "+5"},
		"min.cleanable.dirty.ratio":             {"1e-1", " .5 ", "0.5f", "1.1", "0,5"},
		"leader.replication.throttled.replicas": {"*", "0:1,1:2", "none", "", "0:1, 1:2", "0:1,*"},
		"remote.storage.enable":                 {"FALSE"},
		"max.compaction.lag.ms":                 {"0", "1"},
	} {
		for _, value := range values {
			config := map[string]string{name: value}
			want := alterResource(ctx, t, bare, kmsg.ConfigResourceTypeTopic, "own", config, true)
			if got := alterResource(ctx, t, node, kmsg.ConfigResourceTypeTopic, "own", config, true); got != want {
				t.Errorf("%s=%q: code %d, from a plain broker %d", name, value, got, want)
			}
		}
	}
}
