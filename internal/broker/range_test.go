package broker

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"lockstep/internal/testkit/brokertest"
	"lockstep/kafkawire"
)

// checkRange reads parts of a log. If the log starts above the requested offset, Range
// returns where it starts.
func checkRange(t *testing.T, addr, topic string) {
	batches, bases, end := fill(t, addr, topic)
	ctx := brokertest.Context(t)
	r := newReader(t, addr)
	read := func(from, to int64, size int32) []int64 {
		t.Helper()
		raw, start, err := r.Range(ctx, topic, 0, from, to, size)
		if err != nil || start != 0 {
			t.Fatalf("range %d..%d: start %d, %v", from, to, start, err)
		}
		var got []int64
		for len(raw) > 0 {
			s, ok, err := nextBatch(raw)
			if err != nil || !ok {
				t.Fatalf("range %d..%d: whole batches wanted: %v", from, to, err)
			}
			got = append(got, s.base)
			raw = raw[s.size:]
		}
		return got
	}
	for from := int64(0); from < end; {
		got := read(from, end, 1<<20)
		if len(got) == 0 || got[0] != from {
			t.Fatalf("range from %d begins at %v", from, got)
		}
		for i, b := range bases {
			if b == got[len(got)-1] {
				from = end
				if i+1 < len(bases) {
					from = bases[i+1]
				}
			}
		}
	}
	if got := read(bases[3]+1, bases[5], 1<<20); len(got) != 2 || got[0] != bases[3] {
		t.Errorf("from inside batch 3 up to batch 5: %v", got)
	}
	if got := read(bases[3], end, 1); len(got) != 1 || got[0] != bases[3] {
		t.Errorf("a range smaller than a batch: %v", got)
	}
	if got := read(bases[3], end, int32(len(batches[3])+len(batches[4]))); len(got) != 2 {
		t.Errorf("a range of two batches: %v", got)
	}
	if got := read(end, end+5, 1<<20); len(got) != 0 {
		t.Errorf("a range at the log end: %v", got)
	}
	a := newAdmin(t, addr)
	if start, err := a.DeleteRecords(ctx, topic, 0, bases[10]); err != nil || start != bases[10] {
		t.Fatalf("delete records: start %d, %v", start, err)
	}
	if _, start, err := r.Range(ctx, topic, 0, 0, end, 1<<20); !errors.Is(err, ErrNoBatch) || start != bases[10] {
		t.Errorf("range below the log start: start %d, %v", start, err)
	}
	raw, start, err := r.Range(ctx, topic, 0, bases[10], end, 1<<20)
	if err != nil || start != bases[10] || int64(binary.BigEndian.Uint64(raw)) != bases[10] {
		t.Errorf("range at the log start: start %d, %v", start, err)
	}
	if _, _, err := r.Range(ctx, topic, 0, end+5, end+9, 1<<20); !errors.Is(err, ErrNoBatch) {
		t.Errorf("range beyond the log end: %v", err)
	}
	if _, err := a.DeleteRecords(ctx, topic, 999, 0); !errors.Is(err, ErrNoTopic) {
		t.Errorf("delete records of no partition: %v", err)
	}
}

func TestRange(t *testing.T) {
	_, addr := brokertest.New(t)
	createBig(t, addr, "ranged")
	checkRange(t, addr, "ranged")
}

func TestLogBatches(t *testing.T) {
	// tens returns a batch of ten offsets at each base offset.
	tens := func(bases ...int64) (raw []byte) {
		for _, base := range bases {
			b := kafkawire.AppendFiller(nil, 10, 1<<61, 0, 0)
			binary.BigEndian.PutUint64(b, uint64(base))
			raw = append(raw, b...)
		}
		return raw
	}
	cut := tens(0, 10)
	cut = cut[:len(cut)-1]

	for _, c := range []struct {
		name      string
		from, to  int64
		responses [][]byte // a further read fails with ErrNoBatch
		stopAfter int      // batches; 0 means that the loop does not break
		reads     []int64
		bases     []int64
		err       error
	}{
		{name: "empty range", from: 5, to: 5},
		{name: "begins and ends inside batches", from: 5, to: 25, responses: [][]byte{tens(0, 10), tens(20, 30)}, reads: []int64{5, 20}, bases: []int64{0, 10, 20}},
		{name: "gap across the end", to: 25, responses: [][]byte{tens(0, 40, 50)}, reads: []int64{0}, bases: []int64{0, 40}},
		{name: "empty read", to: 99, responses: [][]byte{tens(0), nil}, reads: []int64{0, 10}, bases: []int64{0}},
		{name: "failed read", to: 99, responses: [][]byte{tens(0)}, reads: []int64{0, 10}, bases: []int64{0}, err: ErrNoBatch},
		{name: "cut batch", to: 99, responses: [][]byte{cut}, reads: []int64{0}, bases: []int64{0}, err: kafkawire.ErrMalformed},
		{name: "earlier batch", to: 99, responses: [][]byte{tens(0), tens(0)}, reads: []int64{0, 10}, bases: []int64{0}, err: errEarlierBatch},
		{name: "break", to: 99, responses: [][]byte{tens(0, 10)}, stopAfter: 1, reads: []int64{0}, bases: []int64{0}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var reads, bases []int64
			read := func(from int64) ([]byte, error) {
				reads = append(reads, from)
				if len(reads) > len(c.responses) {
					return nil, ErrNoBatch
				}
				return c.responses[len(reads)-1], nil
			}

			var failure error
			for b, err := range LogBatches(c.from, c.to, read) {
				if failure != nil {
					t.Fatalf("the iteration continues after %v", failure)
				}
				failure = err
				if err != nil {
					continue
				}
				bases = append(bases, b.BaseOffset())
				if len(bases) == c.stopAfter {
					break
				}
			}
			if !slices.Equal(reads, c.reads) || !slices.Equal(bases, c.bases) || !errors.Is(failure, c.err) {
				t.Errorf("reads at %v, batches at %v, error %v; want %v, %v, %v", reads, bases, failure, c.reads, c.bases, c.err)
			}
		})
	}
}
