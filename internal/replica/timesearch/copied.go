package timesearch

import (
	"context"
	"fmt"

	"lockstep/kafkawire"
)

// Correct turns the record that the local broker has found for a time into the record that consumers must get.
//
// In a copy of an adopted LogAppendTime batch, the records keep the distances between their producers' timestamps (see
// kafkawire.MarkAppendTime). Consumers see only the append time, but the broker searches the hidden timestamps. It may therefore
// find a later record of the right batch. If the log starts inside that batch, it may also pass over the batch.
func (l Log) Correct(ctx context.Context, b Broker, ms int64, brokers Found) (Found, error) {
	suspects := []int64{max(brokers.Offset, l.Start)}
	if l.Start > 0 && l.Start < brokers.Offset {
		suspects = []int64{l.Start, brokers.Offset}
	}

	s := search{Log: l, broker: b, ms: ms, found: Found{Offset: -1, TimestampMs: -1}}
	for _, offset := range suspects {
		if offset >= min(l.AdoptedEnd, l.End) {
			break
		}
		if err := s.lookIntoAppendTime(ctx, offset); err != nil {
			return Found{}, fmt.Errorf("check the search of %s/%d by time: %w", l.Topic, l.Partition, err)
		}
		if s.found.Offset >= 0 {
			return s.found, nil
		}
	}
	return brokers, nil
}

// lookIntoAppendTime searches the batch at an offset, if it has LogAppendTime.
func (s *search) lookIntoAppendTime(ctx context.Context, offset int64) error {
	raw, _, err := s.broker.Range(ctx, s.Topic, s.Partition, offset, offset+1, firstBytes)
	if err != nil || len(raw) == 0 { // compaction removed it
		return err
	}
	b, _, err := kafkawire.ParseBatch(raw)
	if err != nil {
		return err
	}
	if !b.HasAppendTime() || b.MaxTimestamp() < s.ms {
		return nil
	}
	return s.lookInto(b, s.Start, s.End)
}
