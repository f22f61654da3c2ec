package server

import (
	"context"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/proxy"
)

func (c *fakeCluster) ReassignTopic(_ context.Context, topic *proxy.Topic, factor int32) error {
	t := *topic
	t.Partitions = slices.Clone(t.Partitions)
	for i, p := range t.Partitions {
		t.Partitions[i].Shown = &proxy.ShownReplicas{Replicas: p.Replicas[:factor], ISR: p.Replicas[:factor]}
	}

	c.update(func(v *proxy.View) { v.Topics.Put(&t) })
	return nil
}

func TestReassignmentSetsTheShownFactor(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 2, nil)
	c := f.dial()

	for _, step := range []struct {
		first, second []int32
		code          int16
		shown         int
	}{
		{[]int32{3}, []int32{2}, 0, 1},
		{[]int32{3}, []int32{2}, 0, 1}, // a retry
		{[]int32{3, 1}, []int32{1, 2, 3}, kerr.InvalidReplicationFactor.Code, 1},
		{[]int32{3, 1, 2}, []int32{1, 2, 3}, 0, 3},
	} {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: "orders",
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: step.first}, {Partition: 1, Replicas: step.second}}}}
		results := do[*kmsg.AlterPartitionAssignmentsResponse](c, 0, req).Topics[0].Partitions

		metadata := do[*kmsg.MetadataResponse](c, 9, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}})
		for i, result := range results {
			if p := metadata.Topics[0].Partitions[i]; result.ErrorCode != step.code || len(p.Replicas) != step.shown || len(p.ISR) != step.shown {
				t.Errorf("%+v: code %d, and then %+v", step, result.ErrorCode, p)
			}
		}
	}
}

// kafka3Fixture has a broker that compacts by default, and describes the limit of timestamps that its node has lifted.
func kafka3Fixture(t *testing.T) *fixture {
	f := newFixture(t, func(c *Config) {
		c.Brokers = fakeSettings{all: map[string]string{kafkaconfig.CleanupPolicy: "compact"}}
	})
	f.broker.ControlKey(int16(kmsg.DescribeConfigs), func(r kmsg.Request) (kmsg.Response, error, bool) {
		f.broker.KeepControl()
		asked := r.(*kmsg.DescribeConfigsRequest).Resources[0]
		resp := r.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName,
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{
				{Name: kafkaconfig.CleanupPolicy, Value: new("compact"), Source: kmsg.ConfigSourceDynamicTopicConfig},
				{Name: kafkaconfig.TimestampDifferenceMaxMs, Value: new("9223372036854775807"), Source: kmsg.ConfigSourceDynamicTopicConfig}}}}
		return resp, nil, true
	})
	return f
}

// wantOwnConfigs reads a topic's configs as the tools do that declare them.
func wantOwnConfigs(t *testing.T, f *fixture, topic string, want map[string]string, names ...string) {
	t.Helper()
	req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: names}}}
	described := do[*kmsg.DescribeConfigsResponse](f.dial(), 1, req).Resources[0]

	got := make(map[string]string)
	for _, c := range described.Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			got[c.Name] = *c.Value
		}
	}
	if described.ErrorCode != 0 || !maps.Equal(got, want) {
		t.Errorf("%s: code %d and %v, want %v", topic, described.ErrorCode, got, want)
	}
}

func TestConfigsReadBackAsSet(t *testing.T) {
	f := kafka3Fixture(t)
	f.createTopic("orders", 1, nil)
	wantOwnConfigs(t, f, "orders", nil)

	set := map[string]string{kafkaconfig.TimestampDifferenceMaxMs: "5", kafkaconfig.FormatVersion: "2.8-IV1", kafkaconfig.DownConversion: "false"}
	for name, value := range set {
		do[*kmsg.IncrementalAlterConfigsResponse](f.dial(), 1, alterOf(setOp("orders", name, value)))
	}
	wantOwnConfigs(t, f, "orders", set)

	newer := map[string]string{"compression.gzip.level": "3", "min.cleanable.dirty.ratio": "1.0E-4"}
	f.createTopic("newer", 1, newer)
	wantOwnConfigs(t, f, "newer", newer)
	wantOwnConfigs(t, f, "newer", nil, kafkaconfig.CleanupPolicy)
}

func TestInheritedPolicyIsShownAsTheDefault(t *testing.T) {
	f := kafka3Fixture(t)
	for topic, policy := range map[string]string{"same": "compact", "other": "compact,delete"} {
		f.createTopic(topic, 1, map[string]string{kafkaconfig.CleanupPolicy: policy, kafkaconfig.InheritedPolicy: policy})
	}

	create := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "new", NumPartitions: 1, ReplicationFactor: 1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: kafkaconfig.InheritedPolicy, Value: new("compact")}}}}}
	if got := do[*kmsg.CreateTopicsResponse](f.dial(), 5, create).Topics[0]; got.ErrorCode != kerr.InvalidConfig.Code {
		t.Errorf("a client sets the mark: %+v", got)
	}
	wantOwnConfigs(t, f, "other", map[string]string{kafkaconfig.CleanupPolicy: "compact,delete"})

	do[*kmsg.AlterConfigsResponse](f.dial(), 1, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic,
		ResourceName: "same", Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: kafkaconfig.RetentionMs, Value: new("9")}}}}})
	wantOwnConfigs(t, f, "same", map[string]string{kafkaconfig.RetentionMs: "9"})
	if config := f.cluster.View().Topics.Named("same").Config; config[kafkaconfig.CleanupPolicy] != "compact" {
		t.Errorf("a client removed a policy that it could not see: %v", config)
	}

	do[*kmsg.IncrementalAlterConfigsResponse](f.dial(), 1, alterOf(setOp("same", kafkaconfig.CleanupPolicy, "compact")))
	wantOwnConfigs(t, f, "same", map[string]string{kafkaconfig.RetentionMs: "9", kafkaconfig.CleanupPolicy: "compact"})
}
