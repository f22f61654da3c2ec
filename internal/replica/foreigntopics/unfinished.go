package foreigntopics

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// A restore marks each topic as unfinished, from before it creates the topic until the catalog has it. So a partly restored
// topic is recognised even if the node loses data_dir. The marks are records, because some brokers keep no topic configs and
// delete no topics.

// MarksTopic holds the marks in partition 0. The key is a topic's name, and a tombstone clears its mark.
const MarksTopic = kafkawire.ScratchTopic + "-restore"

// RestoreWriter is the topic id encoded in the producer id of restored batches. Catalog ids start at 1, so it never collides.
const RestoreWriter = 0

// MarkRecord returns the record that sets or clears the mark of a topic.
func MarkRecord(name string, unfinished bool) kafkawire.Record {
	payload := append(binary.AppendVarint(nil, int64(len(name))), name...)
	if unfinished {
		payload = append(binary.AppendVarint(payload, int64(len("unfinished"))), "unfinished"...)
	} else {
		payload = binary.AppendVarint(payload, -1)
	}
	return kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Payload: append(payload, 0)} // no headers
}

// LogReader reads a broker's topics.
type LogReader interface {
	Topic(ctx context.Context, name string) (broker.TopicInfo, error)
	LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error)
	LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error)
	Batches(ctx context.Context, topic string, partition int32, from, to int64, fn func(batch []byte) error) error
}

// Marks returns the names that are marked.
func Marks(ctx context.Context, b LogReader) (map[string]bool, error) {
	marked := make(map[string]bool)
	_, err := b.Topic(ctx, MarksTopic)
	if errors.Is(err, broker.ErrNoTopic) {
		return marked, nil
	}
	var start, end int64
	if err == nil {
		start, end, err = b.LogEnd(ctx, MarksTopic, 0)
	}
	if err == nil && start < end {
		err = b.Batches(ctx, MarksTopic, 0, start, end, func(raw []byte) error {
			batch, _, err := kafkawire.ParseBatch(raw)
			if err != nil {
				return err
			}
			return kafkawire.VisitRecords(batch, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
				if marked[string(r.Key)] = true; r.Value == nil {
					delete(marked, string(r.Key))
				}
				return true
			})
		})
	}
	if err != nil {
		return nil, fmt.Errorf("look for unfinished restores in topic %s: %w", MarksTopic, err)
	}
	return marked, nil
}

// OnlyRestored reports whether the last batch of each partition, if it has any, was written by a restore.
func OnlyRestored(ctx context.Context, b LogReader, topic string, partitions []ForeignPartition) (bool, error) {
	for n, p := range partitions {
		if p.End == p.Start {
			continue
		}
		last, err := broker.LastBatchIfAny(ctx, b, topic, int32(n), p.End)
		if err != nil || last != nil && partlog.Foreign(RestoreWriter, last) != "" {
			return false, err
		}
	}
	return true, nil
}

// noteUnfinished sets Unfinished. A mark is stale if anything but a restore wrote the topic's last batches.
func (s *Scanner) noteUnfinished(ctx context.Context, topics []ForeignTopic) error {
	if len(topics) == 0 {
		return nil
	}
	marked, err := Marks(ctx, s.b)
	for i := 0; i < len(topics) && err == nil; i++ {
		if t := &topics[i]; marked[t.Name] {
			t.Unfinished, err = OnlyRestored(ctx, s.b, t.Name, t.Partitions)
			t.Restoring = t.Unfinished
		}
	}
	return err
}
