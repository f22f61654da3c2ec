// Package timesearch finds the first record at or after a timestamp, as ListOffsets does, in a log whose beginning has been
// deleted. It also corrects the broker's own search in a copy of an adopted log.
//
// Kafka searches only the first segment that has a matching record, even if that record is deleted. If all matches in that
// segment lie below the log start offset, Kafka reports that there is no record. This is common here, because retention uses
// DeleteRecords: a broker frees deleted segments minutes later, and keeps the segment that contains the log start offset.
//
// The state machine keeps the timestamps of each span (range of offsets) of a log. This package uses them to decide where to
// read.
package timesearch

import (
	"context"
	"fmt"
	"math"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

const (
	firstBytes = 16 << 10 // usually the first batch has the record
	readBytes  = 1 << 20

	// A search for a time after the last record is common, and must not read much. Reads are therefore limited in the spans
	// that may well have no match: a span whose timestamps are unknown, the gap of a recovery, and a span that extends beyond what
	// the client may see.
	unreadBytes = 256 << 10
	lastBytes   = 4 << 20
)

// Broker reads the local broker's log.
type Broker interface {
	Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, err error)
}

// Log is a partition as a client may see it.
type Log struct {
	Topic      string
	Partition  int32
	Start, End int64
	AdoptedEnd int64 // the records below it were adopted or restored
	Spans      []fsm.Span
	Thorough   bool // ignore the read limits
}

// LogOf copies what a search needs of a partition. With committed the log ends at the stable offset.
func LogOf(topic string, p *fsm.Partition, committed bool) Log {
	l := Log{Topic: topic, Partition: p.TP.Partition, Start: p.LogStart, End: p.NextOffset, Spans: slices.Clone(p.Spans)}
	if committed {
		l.End = p.StableOffset()
	}
	if len(l.Spans) == 0 { // the Raft group does not keep spans yet
		l.Spans = []fsm.Span{{End: p.NextOffset, Unread: true}}
	}
	return l
}

// Found is the result of a search.
type Found struct {
	Offset, TimestampMs int64 // -1 if no record was found
	// Partial says that a part of the log before Offset, or any part if nothing was found, was not read.
	Partial bool
}

// First returns the first record whose timestamp is at least ms.
func (l Log) First(ctx context.Context, b Broker, ms int64) (Found, error) {
	s := search{Log: l, broker: b, ms: ms, found: Found{Offset: -1, TimestampMs: -1}}
	from := l.Start
	for _, span := range l.Spans {
		budget := int64(math.MaxInt64)
		switch {
		case l.Thorough:
		case span.Unread, span.IsGap():
			budget = unreadBytes
		case span.End >= l.End:
			budget = lastBytes
		}
		if span.Unread || span.NewestMs >= ms {
			if err := s.read(ctx, from, min(span.End, l.End), budget); err != nil {
				return Found{}, fmt.Errorf("search %s/%d by time: %w", l.Topic, l.Partition, err)
			}
		}
		from = max(from, span.End)
		if s.found.Offset >= 0 {
			break
		}
	}
	return s.found, nil
}

type search struct {
	Log
	broker Broker
	ms     int64
	found  Found
	next   int64 // the offset after the last batch that was read
}

// read looks for the record between two offsets, in about budget bytes.
func (s *search) read(ctx context.Context, from, to, budget int64) error {
	most := int64(firstBytes)
	fetch := func(from int64) ([]byte, error) {
		if budget <= 0 {
			s.found.Partial = true
			return nil, nil
		}
		raw, _, err := s.broker.Range(ctx, s.Topic, s.Partition, from, to, int32(min(most, budget)))
		budget -= int64(len(raw))
		most = readBytes
		return raw, err // it is empty if compaction removed the rest, or the rest is not acknowledged yet
	}
	for b, err := range broker.LogBatches(from, to, fetch) {
		if err == nil && b.MaxTimestamp() >= s.ms && holdsRecords(b) {
			err = s.lookInto(b, from, to)
		}
		if err != nil || s.found.Offset >= 0 {
			return err
		}
		from = b.Offsets().End
		s.next = from
	}
	return nil
}

// holdsRecords reports whether a batch has the records of a client, whose timestamps are the same on all brokers.
func holdsRecords(b kafkawire.Batch) bool { return !b.IsFiller() && !b.IsControl() }

func (s *search) lookInto(b kafkawire.Batch, from, to int64) error {
	return kafkawire.VisitRecords(b, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
		if offset := b.BaseOffset() + int64(r.OffsetDelta); offset >= from && offset < to && r.TimestampMs >= s.ms {
			s.found.Offset = offset
			s.found.TimestampMs = r.TimestampMs
		}
		return s.found.Offset < 0
	})
}
