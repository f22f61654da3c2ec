package timesearch

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"lockstep/kafkawire"
)

// copyOfAppendTime returns a copy of ten LogAppendTime batches of five records, and the timestamps that consumers see. The copy's
// times are the hidden ones, which are out of order.
func copyOfAppendTime(t *testing.T, rng *rand.Rand) (m *memLog, shown []int64) {
	t.Helper()
	const offAttributes, logAppendTime = 21, 8
	m = new(memLog)
	for i := range int64(10) {
		appendTime := 100 + 10*i
		hidden := []int64{appendTime, appendTime - 1, appendTime - 7, appendTime - 30, appendTime - 90}
		rng.Shuffle(len(hidden), func(a, b int) { hidden[a], hidden[b] = hidden[b], hidden[a] })
		m.add(t, false, 1, hidden...)
		binary.BigEndian.PutUint16(m.batches[i][offAttributes:], logAppendTime)
		if !kafkawire.MarkAppendTime(m.batches[i]) {
			t.Fatal("the batch cannot be copied")
		}
		shown = append(shown, slices.Repeat([]int64{appendTime}, len(hidden))...)
	}
	return m, shown
}

// firstOf searches as a broker does.
func firstOf(times []int64, start, ms int64) Found {
	for offset := start; offset < int64(len(times)); offset++ {
		if times[offset] >= ms {
			return Found{Offset: offset, TimestampMs: times[offset]}
		}
	}
	return Found{Offset: -1, TimestampMs: -1}
}

func TestCopyGivesTheResultOfTheOriginal(t *testing.T) {
	for seed := range uint64(5) {
		m, shown := copyOfAppendTime(t, rand.New(rand.NewPCG(seed, 21)))
		for start := range int64(45) {
			l := Log{Start: start, End: 50, AdoptedEnd: 50}
			for ms := int64(0); ms <= 190; ms += 5 {
				brokers := firstOf(m.times, start, ms)
				want := firstOf(shown, start, ms)
				if got, err := l.Correct(t.Context(), m, ms, brokers); err != nil || got != want {
					t.Fatalf("seed %d, log start %d, time %d: %+v becomes %+v, %v, want %+v", seed, start, ms, brokers, got, err, want)
				}
			}
		}
	}
}

// MAX_TIMESTAMP ignores the log start offset.
func TestNewestHiddenTimestampIsDeleted(t *testing.T) {
	m, _ := copyOfAppendTime(t, rand.New(rand.NewPCG(1, 21)))
	l := Log{Start: 48, End: 50, AdoptedEnd: 50}
	if got, err := l.Correct(t.Context(), m, 190, Found{Offset: 46, TimestampMs: 190}); err != nil || got.Offset != 48 {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestOnlyAdoptedAppendTimeIsCorrected(t *testing.T) {
	m := new(memLog)
	m.add(t, true, 1, 5, 6, 7)
	brokers := Found{Offset: 2, TimestampMs: 7}
	if got, err := (Log{Start: 1, End: 3, AdoptedEnd: 1}).Correct(t.Context(), m, 7, brokers); err != nil || got != brokers || m.read > 0 {
		t.Errorf("after the adopted records: %+v, %v, after %d bytes", got, err, m.read)
	}
	adopted := Log{End: 3, AdoptedEnd: 3}
	if got, err := adopted.Correct(t.Context(), m, 7, brokers); err != nil || got != brokers {
		t.Errorf("with CreateTime: %+v, %v", got, err)
	}
	m.err = errors.New("it is down")
	if got, err := adopted.Correct(t.Context(), m, 7, brokers); !errors.Is(err, m.err) {
		t.Errorf("without the broker: %+v, %v", got, err)
	}
}
