package retention

import (
	"encoding/binary"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/testkit/samples"
	"lockstep/kafkawire"
)

// inTransaction appends a record with the present time, and returns the call that commits it. The
// broker gives the marker a time of its own.
func (w *world) inTransaction(number uint64) (commit func(markerMs int64)) {
	b, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: w.nowMs(), Payload: []byte{1, 1, 0}}}, fsm.ClientProducerBase, int16(number), 0)
	if err != nil {
		w.t.Fatal(err)
	}
	store := func(b []byte) {
		binary.BigEndian.PutUint64(b, uint64(len(w.log.batches)))
		w.log.batches = append(w.log.batches, b)
	}
	b[22] |= 0x10
	w.apply(0, fsm.AppendInTransactionCommand(testTP, samples.Transaction(number), b))
	store(slices.Clone(b))
	return func(markerMs int64) {
		w.apply(0, samples.End(number, partlog.Commit, testTP))
		marker := kafkawire.AppendMarker(nil, samples.Transaction(number).Producer, 0, true)
		binary.BigEndian.PutUint64(marker[35:], uint64(markerMs))
		store(marker)
	}
}

func TestRetentionStopsAtTheStableOffset(t *testing.T) {
	for _, config := range []map[string]string{retention(10_000, -1), retention(-1, 0)} {
		w := newWorld(t, true)
		w.write(w.nowMs(), 10)
		commit := w.inTransaction(1)
		w.write(w.nowMs(), 10)
		w.pass(20_000)
		if start := w.check(config); start != 1 {
			t.Errorf("%v: beside an open transaction the log starts at %d", config, start)
		}
		commit(w.nowMs())
		w.pass(20_000)
		if start := w.check(config); start != 4 {
			t.Errorf("%v: after its commit the log starts at %d", config, start)
		}
	}
}

// A consumer may stand at a marker, so it stays as long as a record would. On a copy it is younger
// than on the other brokers, and that does not hold retention up.
func TestMarkersAgeByTheGroupsClock(t *testing.T) {
	w := newWorld(t, true)
	commit := w.inTransaction(1)
	w.pass(5000)
	commit(w.nowMs() + 50_000)
	w.pass(7000)
	if start := w.check(retention(10_000, -1)); start != 1 {
		t.Errorf("7 s after the marker the log starts at %d", start)
	}
	w.pass(4000)
	if start := w.check(retention(10_000, -1)); start != 2 {
		t.Errorf("11 s after the marker the log starts at %d", start)
	}
}

func TestRetentionWaitsForACopyForAnHour(t *testing.T) {
	w := newWorld(t, true)
	w.write(w.nowMs(), 10)
	w.Topics[1].Config = retention(1, -1)
	waits := func(copied bool, minutes int64) bool {
		x := &expiry{partitionLog: limitedLogs(w.Group, nil)[0], readings: &w.readings, now: moment{wallMs: epochMs + minutes*60_000}}
		return x.waitsForCopy(copies{copied: copied, room: true})
	}
	if waits(true, 0) {
		t.Error("it waits without transactions")
	}
	w.inTransaction(1)(w.nowMs())
	got := []bool{waits(true, 0), waits(true, 59), waits(true, 61), waits(false, 62), waits(true, 63)}
	if !slices.Equal(got, []bool{true, true, false, false, true}) {
		t.Errorf("it waits: %v", got)
	}
}
