package timesearch

import (
	"context"
	"encoding/binary"
	"errors"
	"testing"

	"lockstep/internal/testkit/wiretest"
)

// addMarker appends a marker with the broker's time, which the spans do not know.
func (m *memLog) addMarker(ms int64) {
	b := wiretest.Marker(1, 0, 0, true, ms)
	binary.BigEndian.PutUint64(b, uint64(len(m.times)))
	m.batches = append(m.batches, b)
	m.times = append(m.times, ms)
	m.spans[len(m.spans)-1].End++
}

// transactions returns a log with records of the times 0, 100 and so on at the even offsets, each followed by a marker.
func transactions(t *testing.T, markerMs func(recordMs int64) int64) (*memLog, Log) {
	t.Helper()
	m := new(memLog)
	for i := range int64(10) {
		m.add(t, i%4 == 0, 10<<10, 100*i)
		m.addMarker(markerMs(100 * i))
	}
	return m, Log{End: 20, Spans: m.spans}
}

// brokersResult searches as Kafka does.
func (m *memLog) brokersResult(ms int64) Found {
	for offset, at := range m.times {
		if at >= ms {
			return Found{Offset: int64(offset), TimestampMs: at}
		}
	}
	return Found{Offset: -1, TimestampMs: -1}
}

func TestLateMarkersDoNotEndASearch(t *testing.T) {
	m, l := transactions(t, func(int64) int64 { return 5000 })
	for ms, want := range map[int64]Found{
		0:    {Offset: 0, TimestampMs: 0},
		200:  {Offset: 4, TimestampMs: 200},
		650:  {Offset: 14, TimestampMs: 700},
		1000: {Offset: -1, TimestampMs: -1},
	} {
		if got := l.PastMarker(t.Context(), m, ms, m.brokersResult(ms)); got != want {
			t.Errorf("from the broker's result for time %d: %+v, want %+v", ms, got, want)
		}
		if got, err := l.First(t.Context(), m, ms); err != nil || got != want {
			t.Errorf("from the log start for time %d: %+v, %v, want %+v", ms, got, err, want)
		}
	}
}

func TestTimelyMarkersKeepKafkasResult(t *testing.T) {
	m, l := transactions(t, func(recordMs int64) int64 { return recordMs + 50 })
	for ms := int64(0); ms <= 950; ms += 25 {
		want := m.brokersResult(ms)
		if got := l.PastMarker(t.Context(), m, ms, want); got != want {
			t.Errorf("time %d: %+v, want %+v", ms, got, want)
		}
	}
}

// failingLog fails after some reads.
type failingLog struct {
	*memLog
	readsLeft int
}

func (f *failingLog) Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) ([]byte, int64, error) {
	if f.readsLeft == 0 {
		return nil, 0, errors.New("it is down")
	}
	f.readsLeft--
	return f.memLog.Range(ctx, topic, partition, from, to, maxBytes)
}

func TestInterruptedSearchSkipsNoMatch(t *testing.T) {
	m, l := transactions(t, func(int64) int64 { return 5000 })
	for reads, want := range []int64{1, 8, 10} {
		got := l.PastMarker(t.Context(), &failingLog{m, reads}, 700, m.brokersResult(700))
		if !got.Partial || got.Offset != want {
			t.Errorf("after %d reads: %+v, want offset %d", reads, got, want)
		}
	}
}

// An error would make the client repeat the search, which would end at the same place each time.
func TestInterruptedSearchOfAnAdoptedLogHasAResult(t *testing.T) {
	m, l := transactions(t, func(int64) int64 { return 5000 })
	l.AdoptedEnd = l.End
	got, err := l.CorrectWithMarkers(t.Context(), &failingLog{m, 2}, 700, m.brokersResult(700))
	if err != nil || !got.Partial || got.Offset != 8 {
		t.Errorf("%+v, %v", got, err)
	}
}
