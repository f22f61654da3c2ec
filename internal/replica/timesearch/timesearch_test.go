package timesearch

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// memLog is a broker's log with the spans of its partition.
type memLog struct {
	batches []kafkawire.Batch
	times   []int64 // by offset
	spans   []fsm.Span
	read    int // bytes
	err     error
}

// add appends a batch with a record of size bytes for each time.
func (m *memLog) add(t *testing.T, newSpan bool, size int, times ...int64) {
	t.Helper()
	payload := append(binary.AppendVarint([]byte{1}, int64(size)), make([]byte, size+1)...)
	var records []kafkawire.Record
	for _, ms := range times {
		records = append(records, kafkawire.Record{TimestampMs: ms, Payload: payload})
	}
	b, err := kafkawire.AppendBatch(nil, 0, records, -1, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	binary.BigEndian.PutUint64(b, uint64(len(m.times)))
	m.batches, m.times = append(m.batches, b), append(m.times, times...)
	if newSpan || len(m.spans) == 0 {
		m.spans = append(m.spans, fsm.Span{})
	}
	s := &m.spans[len(m.spans)-1]
	s.End, s.NewestMs = int64(len(m.times)), max(s.NewestMs, kafkawire.Batch(b).MaxTimestamp())
}

func (m *memLog) Range(_ context.Context, _ string, _ int32, from, to int64, maxBytes int32) (out []byte, start int64, err error) {
	for _, b := range m.batches {
		if partlog.LastOffset(b) < from {
			continue
		}
		if b.BaseOffset() >= to || len(out) > 0 && len(out)+len(b) > int(maxBytes) {
			break
		}
		out = append(out, b...)
	}
	m.read += len(out)
	return out, 0, m.err
}

// Times are out of order, and the log starts and ends anywhere, also inside a batch.
func TestFirstEqualsAWalkThroughTheLog(t *testing.T) {
	for seed := range uint64(20) {
		rng, m := rand.New(rand.NewPCG(seed, 20)), new(memLog)
		for i := range int64(30) {
			m.add(t, rng.IntN(4) == 0, 1, 10*i+rng.Int64N(60), 10*i+rng.Int64N(60), 10*i+rng.Int64N(60))
		}
		if seed%2 == 0 {
			m.spans[0] = fsm.Span{End: m.spans[0].End, Unread: true}
		}
		for range 50 {
			l, ms := Log{Start: rng.Int64N(60), End: 90 - rng.Int64N(40), Spans: m.spans}, rng.Int64N(380)
			want := Found{Offset: -1, TimestampMs: -1}
			for offset := l.End - 1; offset >= l.Start; offset-- {
				if m.times[offset] >= ms {
					want = Found{Offset: offset, TimestampMs: m.times[offset]}
				}
			}
			if got, err := l.First(t.Context(), m, ms); err != nil || got != want {
				t.Fatalf("seed %d, %d to %d, time %d: %+v, %v, want %+v", seed, l.Start, l.End, ms, got, err, want)
			}
		}
	}
}

func TestSearchAfterTheLastRecordReadsLittle(t *testing.T) {
	m := new(memLog)
	for i := range int64(100) {
		m.add(t, i == 50, 100<<10, i)
	}
	l := Log{Start: 1, End: 100, Spans: m.spans}
	if got, err := l.First(t.Context(), m, 100); err != nil || got != (Found{-1, -1, false}) || m.read > 0 {
		t.Errorf("%+v, %v, after %d bytes", got, err, m.read)
	}
	if got, err := l.First(t.Context(), m, 49); err != nil || got != (Found{49, 49, false}) {
		t.Errorf("at the end of a long span: %+v, %v", got, err)
	}
	l.Spans[0], m.read = fsm.Span{End: 50, Unread: true}, 0
	if got, err := l.First(t.Context(), m, 100); err != nil || got != (Found{-1, -1, true}) || m.read > 2*unreadBytes {
		t.Errorf("with unknown times: %+v, %v, after %d bytes", got, err, m.read)
	}
}

// The gap of a recovery can have 800 MB, which a search would not pass before its deadline.
func TestSearchForTimeZeroReadsLittleOfAGap(t *testing.T) {
	const fillers = 100
	m := &memLog{spans: []fsm.Span{{End: fillers * partlog.GapStep}, {End: fillers*partlog.GapStep + 1, Bytes: 70, NewestMs: 5}}}
	for i := range uint64(fillers) {
		b := kafkawire.AppendGapFiller(nil, partlog.GapStep, partlog.ProducerID(1), 0, 0)
		binary.BigEndian.PutUint64(b, i*partlog.GapStep)
		m.batches = append(m.batches, b)
	}
	l := Log{End: m.spans[1].End, Spans: m.spans}
	if got, err := l.First(t.Context(), m, 0); err != nil || !got.Partial || m.read > 2*unreadBytes {
		t.Errorf("%+v, %v, after %d bytes", got, err, m.read)
	}
}

// That no record was found would make a consumer skip the log.
func TestBrokerFails(t *testing.T) {
	m := &memLog{err: errors.New("it is down")}
	m.add(t, true, 1, 5, 6)
	if got, err := (Log{Start: 1, End: 2, Spans: m.spans}).First(t.Context(), m, 0); !errors.Is(err, m.err) {
		t.Errorf("%+v, %v", got, err)
	}
}
