//go:build e2e

// Package deadletters compares the dead letters of share groups with those of Kafka, and follows them through failures.
package deadletters

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	release = "4.4.0" // the first with dead letters

	enable     = "errors.deadletterqueue.group.enable"
	topicName  = "errors.deadletterqueue.topic.name"
	copyRecord = "errors.deadletterqueue.copy.record.enable"

	ofTopic = kmsg.ConfigResourceTypeTopic
	ofGroup = kmsg.ConfigResourceTypeGroupConfig
)

// user is somebody at a broker or a cluster.
type user struct {
	*kgo.Client
	t    *testing.T
	opts []kgo.Opt
}

// connect logs in unless the name is empty.
func connect(t *testing.T, name string, servers ...string) *user {
	u := &user{t: t, opts: harness.ClientOpts(servers)}
	if name != "" {
		u.opts = append(u.opts, kgo.SASL(plain.Auth{User: name, Pass: name}.AsMechanism()))
	}

	var err error
	u.Client, err = u.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(100))
	u.must(err)
	t.Cleanup(u.Close)
	return u
}

func (u *user) client(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(slices.Concat(u.opts, opts, []kgo.Opt{kgo.FetchMaxWait(300 * time.Millisecond)})...)
}

func (u *user) must(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

func (u *user) create(topics ...kmsg.CreateTopicsRequestTopic) {
	u.t.Helper()
	for i := range topics {
		topics[i].ReplicationFactor = -1
	}

	resp, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: topics}).RequestWith(u.t.Context(), u)
	u.must(err)
	for _, t := range resp.Topics {
		u.must(kerr.ErrorForCode(t.ErrorCode))
	}
}

// alter sets configs, which are given as names and values in turn.
func (u *user) alter(kind kmsg.ConfigResourceType, name string, configs ...string) error {
	res := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for c := range slices.Chunk(configs, 2) {
		res.Configs = append(res.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c[0], Value: &c[1]})
	}

	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{res}}
	resp, err := req.RequestWith(u.t.Context(), u)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

func (u *user) describe(kind kmsg.ConfigResourceType, name, config string) string {
	u.t.Helper()
	req := kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: []string{config}}}}
	resp, err := req.RequestWith(u.t.Context(), u)
	u.must(err)
	if len(resp.Resources[0].Configs) != 1 {
		u.t.Fatalf("%s of %s: %+v", config, name, resp)
	}

	c := resp.Resources[0].Configs[0]
	return fmt.Sprintf("%s of %s is %q, %s, from %s", config, name, *c.Value, c.ConfigType, c.Source)
}

// sendLettersTo configures a share group. It waits for the right to do so, which may be new.
func (u *user) sendLettersTo(group, topic string, copies bool) {
	u.t.Helper()
	harness.WaitFor(u.t, "the configs of "+group, time.Minute, func(context.Context) error {
		return u.alter(ofGroup, group, topicName, topic, copyRecord, fmt.Sprint(copies), "share.auto.offset.reset", "earliest", "share.delivery.count.limit", "2")
	})
}

// work accepts and releases the records whose value says so, and rejects the others. It ends when enough accepts the
// number of deliveries so far.
func (u *user) work(ctx context.Context, group, topic string, enough func(deliveries int) bool) error {
	ctx, cancel := context.WithTimeout(ctx, 90*time.Second)
	defer cancel()
	cl, err := u.client(kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.ShareMaxRecords(20))
	if err != nil {
		return err
	}
	defer cl.Close()

	for deliveries := 0; !enough(deliveries); {
		if ctx.Err() != nil {
			return fmt.Errorf("share group %s after %d deliveries: %w", group, deliveries, ctx.Err())
		}

		for _, r := range cl.PollFetches(ctx).Records() {
			deliveries++
			switch string(r.Value) {
			case "accept":
				r.Ack(kgo.AckAccept)
			case "release":
				r.Ack(kgo.AckRelease)
			default:
				r.Ack(kgo.AckReject)
			}
		}
	}
	return cl.FlushAcks(ctx)
}

func after(n int) func(int) bool { return func(deliveries int) bool { return deliveries >= n } }

// read passes a topic's records to enough, until that returns true.
func (u *user) read(topic string, enough func(*kgo.Record) bool) {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(u.t.Context(), time.Minute)
	defer cancel()
	cl, err := u.client(kgo.ConsumeTopics(topic), kgo.MetadataMaxAge(time.Second))
	u.must(err)
	defer cl.Close()

	for !slices.ContainsFunc(cl.PollFetches(ctx).Records(), enough) {
		if ctx.Err() != nil {
			u.t.Fatalf("%s lacks dead letters", topic)
		}
	}
}

// letters wants exactly n records in a topic, and returns them as sorted lines.
func (u *user) letters(topic string, partitions int32, n int) (lines []string) {
	u.t.Helper()
	if n > 0 {
		u.read(topic, func(r *kgo.Record) bool {
			lines = append(lines, fmt.Sprintf("partition %d: %s=%s %q", r.Partition, shown(r.Key), shown(r.Value), r.Headers))
			return len(lines) == n
		})
	}

	asked := kmsg.ListOffsetsRequestTopic{Topic: topic}
	for p := range partitions {
		asked.Partitions = append(asked.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	harness.WaitFor(u.t, "the end of "+topic, 20*time.Second, func(ctx context.Context) error {
		resp, err := (&kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{asked}}).RequestWith(ctx, u)
		if err != nil {
			return err
		}

		records := 0
		for _, p := range resp.Topics[0].Partitions {
			records += int(p.Offset)
		}
		if records != n {
			return fmt.Errorf("it has %d records, want %d", records, n)
		}
		return nil
	})

	slices.Sort(lines)
	return lines
}

func shown(field []byte) string {
	if field == nil {
		return "null"
	}
	return fmt.Sprintf("%.40q", field)
}
