package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/coalesce"
)

// listedOffsets is a response to ListOffsets, by topic and partition.
type listedOffsets map[string]map[int32]kmsg.ListOffsetsResponseTopicPartition

func (l listedOffsets) offset(topic string, partition int32) (int64, error) {
	p, ok := l[topic][partition]
	if !ok {
		return 0, fmt.Errorf("%w: ListOffsets without partition %d", ErrMalformed, partition)
	}
	if err := codeError(p.ErrorCode, nil); err != nil {
		return 0, err
	}
	if p.Offset < 0 {
		return 0, fmt.Errorf("%w: ListOffsets gave offset %d", ErrMalformed, p.Offset)
	}
	return p.Offset, nil
}

func requestOffsets(ctx context.Context, to kmsg.Requestor, partitions map[string][]int32, query offsetQuery) (listedOffsets, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	req.IsolationLevel = query.isolation
	for topic, asked := range partitions {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for _, partition := range asked {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition = partition
			p.CurrentLeaderEpoch = -1
			p.Timestamp = query.timestamp
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	}

	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}

	listed := listedOffsets{}
	for _, t := range resp.Topics {
		if listed[t.Topic] == nil {
			listed[t.Topic] = map[int32]kmsg.ListOffsetsResponseTopicPartition{}
		}
		for _, p := range t.Partitions {
			listed[t.Topic][p.Partition] = p
		}
	}
	return listed, nil
}

// offsetQuery is what one ListOffsets request asks of all its partitions.
type offsetQuery struct {
	timestamp int64
	isolation int8
}

var (
	logStarts     = offsetQuery{earliestTimestamp, listUncommitted}
	logEnds       = offsetQuery{latestTimestamp, listUncommitted}
	stableOffsets = offsetQuery{latestTimestamp, listCommitted}
)

type offsetQuestion struct {
	offsetQuery
	topicPartitions
}

// requestSharedOffsets sends questions that have the same offsetQuery.
func requestSharedOffsets(ctx context.Context, to kmsg.Requestor, questions []offsetQuestion) (listedOffsets, error) {
	items := make([]topicPartitions, len(questions))
	for i, q := range questions {
		items[i] = q.topicPartitions
	}
	return requestOffsets(ctx, to, partitionsByTopic(items), questions[0].offsetQuery)
}

// listOffsets returns an offset for each of several partitions of a topic. If one partition has an error, listOffsets returns it.
func (r *Reader) listOffsets(ctx context.Context, query offsetQuery, topic string, partitions ...int32) (map[int32]int64, error) {
	q := offsetQuestion{query, topicPartitions{topic, partitions}}
	listed, err := r.offsets.ask(ctx, q, coalesce.Traits{Kind: query, Weight: q.weight()})
	if err != nil {
		return nil, err
	}

	offsets := make(map[int32]int64, len(partitions))
	for _, partition := range partitions {
		offsets[partition], err = listed.offset(topic, partition)
		if err != nil {
			return nil, err
		}
	}
	return offsets, nil
}

func (r *Reader) listOffset(ctx context.Context, query offsetQuery, topic string, partition int32) (int64, error) {
	offsets, err := r.listOffsets(ctx, query, topic, partition)
	return offsets[partition], err
}
