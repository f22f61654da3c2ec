package foreigntopics

import (
	"context"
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
	var value []byte
	if unfinished {
		value = []byte("unfinished")
	}
	return kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Payload: kafkawire.KeyValuePayload([]byte(name), value)}
}

// LogReader reads a broker's topics.
type LogReader interface {
	broker.LogReader
	LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error)
}

// Marks returns the names that are marked.
func Marks(ctx context.Context, b LogReader) (map[string]bool, error) {
	values, err := broker.LastValues(ctx, b, MarksTopic)
	if err != nil {
		return nil, fmt.Errorf("look for unfinished restores in topic %s: %w", MarksTopic, err)
	}
	marked := make(map[string]bool, len(values))
	for name := range values {
		marked[name] = true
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
