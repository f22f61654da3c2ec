//go:build e2e

package waysout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// readCommitted returns the committed records of a topic's first partitions. Each must end in a new record or marker.
func (r *run) readCommitted(topic string, partitions int32) [][]record {
	r.t.Helper()
	unread := r.logEnds(topic)
	maps.DeleteFunc(unread, func(p int32, _ int64) bool { return p >= partitions })
	starts := make(map[int32]kgo.Offset)
	for p := range unread {
		starts[p] = kgo.NewOffset().AtStart()
	}
	cl := r.newClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: starts}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(200*time.Millisecond))
	defer cl.Close()

	logs := make([][]record, partitions)
	for ctx := r.patiently(); len(unread) > 0; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			r.t.Fatalf("read %s, whose partitions end at %v: %v", topic, unread, err)
		}
		for _, rec := range fetches.Records() {
			if !rec.Attrs.IsControl() {
				logs[rec.Partition] = append(logs[rec.Partition], record{rec.Partition, rec.Offset, string(rec.Value)})
			}
			if rec.Offset+1 >= unread[rec.Partition] {
				delete(unread, rec.Partition)
			}
		}
	}
	return logs
}

// checkLogEnds requires a record or a marker before each log end offset, because readers of tables wait for that offset.
func (r *run) checkLogEnds(when string) {
	r.t.Helper()
	var wrong []string
	for _, topic := range slices.Sorted(maps.Keys(partitionCounts)) {
		for p, end := range r.logEnds(topic) {
			if err := r.fetchOne(r.patiently(), topic, p, end-1); err != nil {
				wrong = append(wrong, fmt.Sprintf("%s/%d at %d: %v", topic, p, end-1, err))
			}
		}
	}
	if len(wrong) > 0 {
		r.t.Errorf("%s, %d logs have nothing before their end: %q", when, len(wrong), wrong)
	}
}

// fetchOne returns an error unless the offset has a record or a marker.
func (r *run) fetchOne(ctx context.Context, topic string, partition int32, offset int64) error {
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = partition, offset, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxWaitMillis = 11, 1, 500
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
	resp, err := harness.RawCall[*kmsg.FetchResponse](ctx, r.addr, req)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return fmt.Errorf("the response has error code %d, and not the partition", resp.ErrorCode)
	}

	opts := kgo.ProcessFetchPartitionOpts{KeepControlRecords: true, Offset: offset, Topic: topic, Partition: partition}
	fetched, _ := kgo.ProcessFetchPartition(opts, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	if fetched.Err == nil && (len(fetched.Records) == 0 || fetched.Records[0].Offset != offset) {
		return errors.New("no record")
	}
	return fetched.Err
}
