package apply

import (
	"bytes"
	"testing"
	"time"

	"lockstep/fsm/partlog"
	"lockstep/internal/replica/repair"
	"lockstep/kafkawire"
)

// recordsFrom returns the payloads of the batches' records, from an offset on.
func recordsFrom(t *testing.T, from int64, batches ...kafkawire.Batch) (payloads [][]byte) {
	t.Helper()
	for _, b := range batches {
		err := kafkawire.VisitRecords(b, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
			if !b.IsControl() && b.BaseOffset()+int64(r.OffsetDelta) >= from {
				payloads = append(payloads, bytes.Clone(r.Payload))
			}
			return true
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return payloads
}

// Kafka syncs its log starts, but not its segments. If a power cut takes all that is above the log
// start, it begins an empty log there, which may be inside a batch.
func TestPowerCutAfterDeleteRecordsInsideABatch(t *testing.T) {
	const start = 15
	inOne := partlog.Transaction{Number: 1, Writer: partlog.NewWriter(1)}
	for name, tc := range map[string]struct {
		after               int // batches behind the one that is cut
		copied, transaction bool
	}{
		"the last batch":          {},
		"an earlier batch":        {after: 2},
		"the last batch, copied":  {copied: true},
		"an earlier one, copied":  {after: 2, copied: true},
		"a batch in transactions": {after: 1, transaction: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newPlayedWorld(t, func(w *world, c *Config) {
				if tc.copied {
					trusting(c)
				}
				w.edit = func(a *wired) {
					quickly(a)
					a.CopyFrom(repair.CopyConfig{Peers: &twin{w: w}, Broker: w.played, Method: 17})
					a.ScrubWith(repair.ScrubConfig{Broker: w.played, Interval: 20 * time.Millisecond})
				}
			})
			w.open(1, 1, "a", 0)
			for i := range int32(2 + tc.after) {
				if tc.transaction {
					w.commit(1, inTransaction(tpA, inOne, 10*i, makeBatch(10, 20, byte(i))))
				} else {
					w.commit(1, w.appendCmd(tpA, 10, 20))
				}
			}
			w.settled()
			want := recordsFrom(t, start, w.played.batches("a", 0)...)
			w.deleteBelow(tpA, start)
			if tc.copied {
				w.based(1)
			}
			w.stop()
			w.played.do(func() { *w.played.log("a", 0) = playedLog{start: start, end: start} })
			w.start()
			for range 2 { // the second connection finds the rest of the batch
				if err := w.visible(tpA, w.end(tpA)); err != nil {
					t.Fatal(err)
				}
				w.scrubbed()
				w.paths(map[Path]uint64{PathQuarantine: 0})
				got := recordsFrom(t, 0, w.played.batches("a", 0)...)
				if !bytes.Equal(bytes.Join(got, []byte{0}), bytes.Join(want, []byte{0})) || len(got) != 5+10*tc.after {
					t.Fatalf("the broker has %d records, want the %d from the log start on", len(got), len(want))
				}
				w.restart()
			}
		})
	}
}
