//go:build e2e

package shares

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

func metadata(ctx context.Context, addr string, topics ...string) (*kmsg.MetadataResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	req := &kmsg.MetadataRequest{Version: 12}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	return harness.RawCall[*kmsg.MetadataResponse](ctx, addr, req)
}

// Coordinator returns the address of a group's coordinator.
func Coordinator(ctx context.Context, via, group string) (string, error) {
	resp, err := harness.RawCall[*kmsg.FindCoordinatorResponse](ctx, via, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: group})
	if err != nil {
		return "", err
	}
	return fmt.Sprint(resp.Host, ":", resp.Port), kerr.ErrorForCode(resp.ErrorCode)
}

// Configure sets group configs, which are given as names and values in turn.
func Configure(ctx context.Context, via, group string, configs ...string) error {
	res := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for c := range slices.Chunk(configs, 2) {
		res.Configs = append(res.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c[0], Value: &c[1]})
	}
	resp, err := harness.RawCall[*kmsg.IncrementalAlterConfigsResponse](ctx, via, &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{res}})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// Config returns what is in effect for a group.
func Config(ctx context.Context, via, group, name string) (string, error) {
	resp, err := harness.RawCall[*kmsg.DescribeConfigsResponse](ctx, via, &kmsg.DescribeConfigsRequest{Version: 4,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, ConfigNames: []string{name}}}})
	if err != nil || len(resp.Resources[0].Configs) != 1 {
		return "", errors.Join(err, fmt.Errorf("no %s in %+v", name, resp))
	}
	return *resp.Resources[0].Configs[0].Value, nil
}

// Reset sets a share group's start offset in all partitions of a topic. That creates the share group.
func Reset(ctx context.Context, via, group, topic string, offset int64) error {
	addr, err := Coordinator(ctx, via, group)
	if err != nil {
		return err
	}
	shown, err := metadata(ctx, addr, topic)
	if err != nil {
		return err
	}
	t := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
	for _, p := range shown.Topics[0].Partitions {
		t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p.Partition, StartOffset: offset})
	}
	resp, err := harness.RawCall[*kmsg.AlterShareGroupOffsetsResponse](ctx, addr, &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{t}})
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return errors.Join(err, kerr.ErrorForCode(resp.ErrorCode), kerr.ErrorForCode(shown.Topics[0].ErrorCode))
}

// Position is a share group's progress in a partition.
type Position struct{ Start, Lag int64 }

// Positions asks a coordinator.
func Positions(ctx context.Context, addr, group string) (map[harness.TopicPartition]Position, error) {
	resp, err := harness.RawCall[*kmsg.DescribeShareGroupOffsetsResponse](ctx, addr,
		&kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}})
	if err != nil {
		return nil, err
	}
	all := map[harness.TopicPartition]Position{}
	for _, t := range resp.Groups[0].Topics {
		for _, p := range t.Partitions {
			all[harness.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = Position{p.StartOffset, p.Lag}
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return all, errors.Join(err, kerr.ErrorForCode(resp.Groups[0].ErrorCode))
}
