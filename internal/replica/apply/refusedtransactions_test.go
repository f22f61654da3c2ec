package apply

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/testkit/samples"
	"lockstep/kafkawire"
)

// poisonSize is the size of values that a played broker refuses, if it asks isPoison.
const poisonSize = 2000

func isPoison(a broker.Append) bool { return len(a.Body) >= poisonSize }

func refusePoison(a broker.Append) (outcome, int16) {
	if isPoison(a) {
		return pass, kerr.InvalidRecord.Code
	}
	return pass, 0
}

// awaitMarker returns the response that the coordinator waits for after an end.
func (w *world) awaitMarker(end fsm.Result) <-chan error {
	answer := make(chan error, 1)
	w.applier.WhenBatchVisible(tpA, end.Transaction.Markers[0].Offset+1, end.At, func(err error) { answer <- err })
	return answer
}

// A truncation removes a refused batch and the marker behind it. The applier's sequence and the
// transaction's go on, and the repeated end writes the marker.
func TestTruncationAmongTransactions(t *testing.T) {
	t.Parallel()
	bad := makeBatch(2, poisonSize, 1)
	for name, poison := range map[string]fsm.Command{
		"a plain batch":          fsm.AppendCommand(tpA, bad),
		"a transaction's second": inTransaction(tpA, samples.Transaction(1), 3, bad),
		"a transaction's only":   inTransaction(tpA, samples.Transaction(2), 0, bad),
	} {
		for _, down := range []bool{false, true} {
			t.Run(name+map[bool]string{true: ", while the node is down"}[down], func(t *testing.T) {
				t.Parallel()
				w := openTransaction(t, checkpointing)
				w.played.do(func() { w.played.judge = refusePoison })
				at := w.end(tpA)
				w.commit(1, poison)
				w.send(tpA, 2)
				first := w.endTransaction(1)
				removed, r := w.awaitMarker(first), w.refusedAt(tpA, at)
				if r.Sequence != 6 {
					t.Errorf("the refusal has sequence %d after 6 plain records", r.Sequence)
				}
				if down {
					w.stop()
				}
				w.cutAt(r)
				if err := <-removed; !down && !errors.Is(err, ErrTruncated) {
					t.Errorf("the waiter for a truncated marker got %v", err)
				}
				w.send(tpA, 5) // past the marker's old offset
				again := w.endTransaction(1)
				w.endTransaction(2)
				if down {
					w.start()
				}
				if err := <-w.awaitMarker(again); err != nil {
					t.Errorf("the waiter for the new marker got %v", err)
				}
				if err := <-w.awaitMarker(first); !errors.Is(err, ErrTruncated) {
					t.Errorf("a late waiter for the truncated marker got %v", err)
				}
				w.settled()
				w.restart()
				w.settled()
				w.wantAttempts(0)
			})
		}
	}
}

// The parts of a transaction's batch stay in the transaction, also if the node restarts between them.
func TestKeylessRecordsInATransaction(t *testing.T) {
	t.Parallel()
	w := newPlayedWorld(t, nil)
	w.openWith(map[string]string{"cleanup.policy": "compact"})
	var records []kafkawire.Record
	for _, key := range []string{"", "a", "", "", "b", ""} {
		k, p := payload(key)
		records = append(records, kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Key: k, Payload: p})
	}
	mixed, err := kafkawire.AppendBatch(nil, 0, records, -1, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	w.played.do(func() {
		w.played.judge = func(a broker.Append) (_ outcome, code int16) {
			if a.Marker == nil {
				_ = kafkawire.VisitRecords(slices.Concat(a.Head[:], a.Body), 1<<20, func(r kafkawire.Record) bool {
					if r.Key == nil {
						code = kerr.InvalidRecord.Code
					}
					return true
				})
			}
			return pass, code
		}
	})
	w.write(1, 0)
	w.commit(1, inTransaction(tpA, samples.Transaction(1), 3, mixed))
	w.write(1, 3)
	w.commit(1, samples.End(1, partlog.Abort, tpA))
	for lost := range 7 {
		w.stop()
		w.played.do(func() { w.played.crash(lost) })
		w.start()
		if err := w.visible(tpA, w.end(tpA)); err != nil {
			t.Fatal(err, w.applier.Status(1).Offline)
		}
		var kinds []partlog.Kind
		for _, b := range w.played.batches("a", 0) {
			kinds = append(kinds, partlog.Of(b).Kind)
			if partlog.Of(b).Writer() != samples.Transaction(1).Writer {
				t.Errorf("the batch at offset %d has left its transaction", b.BaseOffset())
			}
		}
		if want := append(slices.Repeat([]partlog.Kind{partlog.Transactional}, 7), partlog.Marker); !slices.Equal(kinds, want) {
			t.Fatalf("after %d lost batches the broker has %v", lost, kinds)
		}
	}
}
