//go:build e2e

package compat

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// generate writes a log to a plain broker, up to an offset, and lets Kafka delete and compact what the script says.
func (l *scriptedLog) generate(ctx context.Context, b *harness.Broker, topic string, to int64, firstTime time.Time) error {
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(4)
	create.Topics = append(create.Topics, harness.NewTopic(topic, int32(len(logCodecs)), "segment.ms", fmt.Sprint(segmentSpan.Milliseconds())))
	created, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, b.Addr(), create)
	if err == nil {
		err = kerr.ErrorForCode(created.Topics[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("create %s: %w", topic, err)
	}
	if err := awaitEnd(ctx, b.Addr(), topic, 0); err != nil {
		return err
	}

	w := &logWriter{log: l, topic: topic, addr: b.Addr(), firstTime: firstTime}
	if err := w.write(ctx, 0, to); err != nil {
		return err
	}
	if err := l.checkOriginal(b, topic, to); err != nil {
		return err
	}
	if l.compacted {
		return l.compact(ctx, b, topic)
	}
	return deletePrefix(ctx, b.Addr(), topic, l.start)
}

// checkOriginal requires that Kafka's files have the script's segments and markers, and each partition's codec.
func (l *scriptedLog) checkOriginal(b *harness.Broker, topic string, to int64) error {
	for partition := range logCodecs {
		segments, err := readSegments(b, topic, partition)
		if err != nil {
			return err
		}
		var starts []int64
		for _, segment := range segments {
			starts = append(starts, segment[0].FirstOffset)
		}
		if !slices.Equal(starts, l.segmentStarts) {
			return fmt.Errorf("the segments of %s/%d begin at %v, want %v", topic, partition, starts, l.segmentStarts)
		}

		compressed, end := false, int64(0)
		for _, batch := range slices.Concat(segments...) {
			if isMarker(batch) != (l.kinds[batch.FirstOffset] == transactionMarker) {
				return fmt.Errorf("%s/%d has a batch with the attributes %#x at offset %d", topic, partition, batch.Attributes, batch.FirstOffset)
			}
			compressed, end = compressed || int(batch.Attributes&7) == partition, batch.FirstOffset+int64(batch.LastOffsetDelta)+1
		}
		if !compressed || end != to {
			return fmt.Errorf("%s/%d ends at %d, want %d; it has its codec: %t", topic, partition, end, to, compressed)
		}
	}
	return nil
}

// compact turns the cleaner on only now, so that it sees the whole log at once and leaves the same batches in each run.
func (l *scriptedLog) compact(ctx context.Context, b *harness.Broker, topic string) error {
	if err := setTopicConfigs(ctx, b.Addr(), topic, "cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0"); err != nil {
		return err
	}
	want := len(l.offsets(0, committedRecord, abortedRecord, transactionMarker))
	err := soon(ctx, 90*time.Second, func(context.Context) error {
		for partition := range logCodecs {
			segments, err := readSegments(b, topic, partition)
			if err != nil {
				return err
			}
			records, emptyBatch := 0, false
			for _, batch := range slices.Concat(segments...) {
				records, emptyBatch = records+int(batch.NumRecords), emptyBatch || batch.NumRecords == 0
			}
			if records != want || emptyBatch != l.emptyBatch {
				return fmt.Errorf("the cleaner has left %d records in %s/%d, want %d; it has left an empty batch: %t", records, topic, partition, want, emptyBatch)
			}
		}
		return nil
	})
	if err != nil || !l.cleanedOnce {
		return err
	}
	return setTopicConfigs(ctx, b.Addr(), topic, "min.compaction.lag.ms", fmt.Sprint((24 * time.Hour).Milliseconds()))
}

func setTopicConfigs(ctx context.Context, addr, topic string, pairs ...string) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for pair := range slices.Chunk(pairs, 2) {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: pair[0], Value: &pair[1]})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	resp, err := harness.RawCall[*kmsg.IncrementalAlterConfigsResponse](ctx, addr, req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

func deletePrefix(ctx context.Context, addr, topic string, before int64) error {
	t := kmsg.DeleteRecordsRequestTopic{Topic: topic}
	for partition := range int32(len(logCodecs)) {
		t.Partitions = append(t.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: partition, Offset: before})
	}
	resp, err := harness.RawCall[*kmsg.DeleteRecordsResponse](ctx, addr, &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{t}, TimeoutMillis: 30_000})
	if err != nil {
		return err
	}
	for _, p := range resp.Topics[0].Partitions {
		err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
	}
	return err
}

// readSegments returns the batches of each segment file that has any. It uses no code that is under test.
func readSegments(b *harness.Broker, topic string, partition int) (segments [][]kmsg.RecordBatch, err error) {
	files, err := filepath.Glob(filepath.Join(b.DataDir(), topic+"-"+strconv.Itoa(partition), "*.log"))
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		rest, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		var segment []kmsg.RecordBatch
		for len(rest) > 0 {
			var batch kmsg.RecordBatch
			if err := batch.ReadFrom(rest); err != nil {
				return nil, fmt.Errorf("read %s: %w", file, err)
			}
			segment, rest = append(segment, batch), rest[12+binary.BigEndian.Uint32(rest[8:]):]
		}
		if segment != nil {
			segments = append(segments, segment)
		}
	}
	return segments, nil
}

func isMarker(batch kmsg.RecordBatch) bool { return batch.Attributes&0x20 != 0 }

// isFiller goes by the timestamp of 1 ms, which no record of a script has.
func isFiller(batch kmsg.RecordBatch) bool { return batch.MaxTimestamp == 1 }

// checkFillers requires that a broker's copies have the fillers that clients have failed on. Without them the
// reads would show nothing. suffix follows the name of each log.
func checkFillers(b *harness.Broker, suffix string, byProduce bool) error {
	endsInFiller := func(segment []kmsg.RecordBatch) bool { return isFiller(segment[len(segment)-1]) }
	shapes := []struct {
		log, what string
		has       func(segments [][]kmsg.RecordBatch) bool
	}{
		{"ends-in-commit", "a filler at its end", func(s [][]kmsg.RecordBatch) bool { return endsInFiller(s[len(s)-1]) }},
		{"ends-in-abort", "a filler at its end", func(s [][]kmsg.RecordBatch) bool { return endsInFiller(s[len(s)-1]) }},
		{"segments", "a filler at the end of an older segment", func(s [][]kmsg.RecordBatch) bool { return slices.ContainsFunc(s[:len(s)-1], endsInFiller) }},
		{"large-gap", "two fillers in a row", func(s [][]kmsg.RecordBatch) bool {
			batches := slices.Concat(s...)
			first := slices.IndexFunc(batches, isFiller)
			return !byProduce || first >= 0 && isFiller(batches[first+1]) // segment files leave a gap as it is
		}},
	}

	for _, shape := range shapes {
		for partition := range logCodecs {
			segments, err := readSegments(b, shape.log+suffix, partition)
			if err != nil {
				return err
			}
			if len(segments) == 0 || !shape.has(segments) {
				return fmt.Errorf("the copy of %s/%d in %s lacks %s", shape.log+suffix, partition, b.DataDir(), shape.what)
			}
		}
	}
	return nil
}
