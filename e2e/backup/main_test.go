//go:build e2e

// Package backup restores what real brokers have lost, from a directory and from a real S3 server.
package backup

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// site is a cluster with a client.
type site struct {
	*harness.Cluster
	t  *testing.T
	cl *kgo.Client
}

func newSite(t *testing.T, o harness.ClusterOpts) *site {
	s := &site{Cluster: harness.NewClusterWith(t, o), t: t}
	s.cl = s.client()
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) client(opts ...kgo.Opt) *kgo.Client {
	s.t.Helper()
	cl, err := kgo.NewClient(append(append(harness.ClientOpts(s.Bootstrap()), kgo.RecordPartitioner(kgo.ManualPartitioner())), opts...)...)
	s.must(err)
	s.t.Cleanup(cl.Close)
	return cl
}

func (s *site) create(topic string, partitions int32, configs ...string) {
	s.t.Helper()
	spec := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: partitions, ReplicationFactor: -1}
	for _, c := range configs {
		name, value, _ := strings.Cut(c, "=")
		spec.Configs = append(spec.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	resp, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{spec}}).RequestWith(s.t.Context(), s.cl)
	s.must(err)
	s.must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	s.WaitLed(topic, partitions)
}

func (s *site) delete(topics ...string) {
	s.t.Helper()
	req := &kmsg.DeleteTopicsRequest{TimeoutMillis: 30_000, TopicNames: topics}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &topic})
	}
	resp, err := req.RequestWith(s.t.Context(), s.cl)
	s.must(err)
	for _, t := range resp.Topics {
		s.must(kerr.ErrorForCode(t.ErrorCode))
	}
}

func (s *site) configure(topic, name, value string) {
	s.t.Helper()
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic,
		ResourceName: topic, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}}}}}).RequestWith(s.t.Context(), s.cl)
	s.must(err)
	s.must(kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

// offset returns a log start for -2, and a log end for -1.
func (s *site) offset(topic string, partition int32, which int64) (offset int64) {
	s.t.Helper()
	harness.WaitFor(s.t, "an offset of "+topic, time.Minute, func(ctx context.Context) error {
		resp, err := (&kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic,
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: which}}}}}).RequestWith(ctx, s.cl)
		if err != nil {
			return err
		}
		offset = resp.Topics[0].Partitions[0].Offset
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	return offset
}

const lastKey = "the end"

// read returns what a consumer with read_committed gets. A log may end with offsets that no record has, so
// it appends a record to each partition, and reads up to that.
func (s *site) read(topic string, partitions int32) map[int32][]*kgo.Record {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	cl := s.client(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	defer cl.Close()
	var last []*kgo.Record
	for p := range partitions {
		last = append(last, &kgo.Record{Topic: topic, Partition: p, Key: []byte(lastKey), Value: []byte{1}})
	}
	s.must(cl.ProduceSync(ctx, last...).FirstErr())
	all := map[int32][]*kgo.Record{}
	for left := partitions; left > 0; s.must(ctx.Err()) {
		for r := range cl.PollFetches(ctx).RecordsAll() {
			if r.Offset == last[r.Partition].Offset {
				left--
			} else if string(r.Key) != lastKey {
				all[r.Partition] = append(all[r.Partition], r)
			}
		}
	}
	return all
}

func (s *site) committed(group, topic string) map[int32]int64 {
	s.t.Helper()
	resp, err := (&kmsg.OffsetFetchRequest{Group: group}).RequestWith(s.t.Context(), s.cl)
	s.must(err)
	s.must(kerr.ErrorForCode(resp.ErrorCode))
	offsets := map[int32]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if t.Topic == topic {
				offsets[p.Partition] = p.Offset
			}
		}
	}
	return offsets
}

func text(r *kgo.Record) string {
	return fmt.Sprintf("%d %.20q %.40q %d %d %v", r.Offset, r.Key, r.Value, r.Timestamp.UnixMilli(), r.Attrs.TimestampType(), r.Headers)
}
