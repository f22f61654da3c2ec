package saved

import (
	"context"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/kafkawire"
)

// fixedLog is a broker with one batch at each offset.
type fixedLog struct {
	Broker
	batches [][]byte
}

func (l fixedLog) LogEnd(context.Context, string, int32) (start, end int64, err error) {
	return 0, int64(len(l.batches)), nil
}

func (l fixedLog) Range(_ context.Context, _ string, _ int32, from, _ int64, _ int32) ([]byte, int64, error) {
	return l.batches[from], 0, nil
}

func TestPruneKeepsOnlyWhatWasLost(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	at := func(offset uint64, value byte) []byte {
		b, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{Payload: []byte{1, 2, value, 0}}}, -1, -1, -1)
		check(err)
		binary.BigEndian.PutUint64(b, offset)
		return b
	}
	cfg := Config{DataDir: t.TempDir(), Room: func() int64 { return 1 << 20 }, Logger: hclog.NewNullLogger()}
	s, err := Open(cfg)
	check(err)

	// The second command finds a longer log than the first.
	loss := fsm.Loss{TP: fsm.TP{Topic: 1}, To: 3}
	logged := [][]byte{at(0, 'a'), at(1, 'b'), at(2, 'c')}
	for _, batches := range [][][]byte{logged[1:], logged} {
		c := s.Collect()
		c.Expect("orders", loss)
		for _, b := range batches {
			check(c.Add(loss.TP, b))
		}
		_, err = c.Commit(loss.TP)
		check(err)
	}

	s, err = Open(cfg)
	check(err)
	var replica Partition
	describe := func(uint64) (Topic, bool) {
		return Topic{Name: "orders", Broker: fixedLog{batches: [][]byte{at(0, 'x'), at(1, 'x'), logged[2]}},
			Partition: func(int32) (Partition, bool) { return replica, true }}, true
	}
	if s.Prune(t.Context(), describe)["orders"] == nil {
		t.Fatal("a replica that is not served was believed")
	}

	replica.Served = loss.To
	check(s.Prune(t.Context(), describe)["orders"])
	var kept []int64
	for _, e := range s.List() {
		check(s.readFile(e, eachCommitted, func(b kafkawire.Batch) error {
			kept = append(kept, b.BaseOffset())
			return nil
		}))
	}
	slices.Sort(kept)
	if counted, _ := s.Records(); counted != 2 || !slices.Equal(kept, []int64{0, 1}) {
		t.Errorf("%d records are counted, and the offsets %v are kept, want 0 and 1", counted, kept)
	}
}
