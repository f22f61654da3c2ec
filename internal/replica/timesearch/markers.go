package timesearch

import (
	"context"
	"math"

	"lockstep/kafkawire"
)

// CorrectWithMarkers is Correct for a log that has had transactions. PastMarker comes last, because it may use up all the time of
// ctx and still has a result then.
func (l Log) CorrectWithMarkers(ctx context.Context, b Broker, ms int64, brokers Found) (Found, error) {
	found, err := l.Correct(ctx, b, ms, brokers)
	if err != nil {
		return Found{}, err
	}
	return l.PastMarker(ctx, b, ms, found), nil
}

// PastMarker corrects a broker's result if it is a transaction marker. A broker stamps a marker when it receives it, so on a broker
// that had to catch up, a marker is younger than the records after it, and the broker's search ends too early.
//
// If ctx ends or the broker fails, the result is Partial, and has the first offset that was not read. No match is ever skipped.
func (l Log) PastMarker(ctx context.Context, b Broker, ms int64, brokers Found) Found {
	next := brokers.Offset + 1
	if brokers.Offset < l.Start || next >= l.End {
		return brokers
	}
	raw, _, err := b.Range(ctx, l.Topic, l.Partition, brokers.Offset, next, firstBytes)
	if err != nil {
		brokers.Partial = true
		return brokers
	}
	if batch, _, err := kafkawire.ParseBatch(raw); err != nil || !batch.IsControl() {
		return brokers
	}

	s := search{Log: l, broker: b, ms: ms, found: Found{Offset: -1, TimestampMs: -1}}
	s.next = next
	for _, span := range l.Spans {
		if span.Unread || span.NewestMs >= ms {
			if s.read(ctx, s.next, min(span.End, l.End), math.MaxInt64) != nil {
				return Found{Offset: s.next, TimestampMs: brokers.TimestampMs, Partial: true}
			}
		}
		if s.found.Offset >= 0 {
			break
		}
		s.next = max(s.next, span.End)
	}
	if s.found.Offset == next { // the marker is not early, and Kafka would return it too
		return brokers
	}
	return s.found
}
