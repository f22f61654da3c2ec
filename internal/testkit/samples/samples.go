// Package samples has a sample of each kind of item that the state machine emits. Every package
// that handles items tests with all of them, so none can forget a new kind.
package samples

import (
	"encoding/binary"
	"hash/crc32"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// commands return, by kind, what makes an open partition gain such an item, and others that it needs.
// nth counts the calls for one log, from 1.
var commands = map[partlog.Kind]func(t *testing.T, tp fsm.TP, nth int) []fsm.Command{
	partlog.Records: func(t *testing.T, tp fsm.TP, _ int) []fsm.Command {
		return []fsm.Command{fsm.AppendCommand(tp, batch(t, -1, -1))}
	},
	partlog.Transactional: func(t *testing.T, tp fsm.TP, nth int) []fsm.Command {
		return []fsm.Command{InTransaction(t, tp, uint64(nth), 0)}
	},
	partlog.Marker: func(t *testing.T, tp fsm.TP, nth int) []fsm.Command {
		return []fsm.Command{InTransaction(t, tp, uint64(nth), 0), End(uint64(nth), partlog.Commit+partlog.Outcome(nth/2%2), tp)}
	},
}

// batch has three records. With a producer it is transactional.
func batch(t testing.TB, producer int64, sequence int32) kafkawire.Batch {
	record := kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Payload: []byte("\x02k\x02v\x00")}
	b, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{record, record, record}, producer, int16(min(producer, 0)), sequence)
	if err != nil {
		t.Fatal(err)
	}
	if producer >= 0 {
		const checksum, attributes, transactional = 17, 21, 0x10
		b[attributes+1] |= transactional
		binary.BigEndian.PutUint32(b[checksum:], crc32.Checksum(b[attributes:], crc32.MakeTable(crc32.Castagnoli)))
	}
	return b
}

// Transaction returns the transaction with a number. Each has a broker producer of its own.
func Transaction(number uint64) partlog.Transaction {
	return partlog.Transaction{Number: number, Writer: partlog.NewWriter(number)}
}

// InTransaction appends the nth batch of a transaction, from 0. It has three records.
func InTransaction(t testing.TB, tp fsm.TP, number uint64, nth int32) fsm.Command {
	return fsm.AppendInTransactionCommand(tp, Transaction(number), batch(t, fsm.ClientProducerBase+int64(number), 3*nth))
}

// End ends a transaction.
func End(number uint64, outcome partlog.Outcome, partitions ...fsm.TP) fsm.Command {
	return fsm.Control(fsm.KindEndTransaction, fsm.EndTransaction{Transaction: Transaction(number), Outcome: outcome, Partitions: partitions})
}

// EachKind runs a subtest for each committed kind, with commands that make a log in which the kind
// stands last, and before and behind records. The fillers of a committed gap have subtests of their own.
func EachKind(t *testing.T, tp fsm.TP, test func(t *testing.T, kind partlog.Kind, cmds []fsm.Command)) {
	for kind := range partlog.Kinds {
		if !kind.Committed() {
			continue
		}
		t.Run(kind.String(), func(t *testing.T) {
			if commands[kind] == nil {
				t.Fatal("package samples has no commands for this kind of item")
			}
			var cmds []fsm.Command
			for i, k := range []partlog.Kind{kind, partlog.Records, kind} {
				cmds = append(cmds, commands[k](t, tp, i+1)...)
			}
			test(t, kind, cmds)
		})
	}
	t.Run("reserved gap", func(t *testing.T) {
		reserve := fsm.Control(fsm.KindReserveOffsets, fsm.ReserveOffsets{Reservations: []fsm.Reservation{{TP: tp, To: partlog.GapStep + 1027}}})
		test(t, partlog.Records, []fsm.Command{reserve, fsm.AppendCommand(tp, batch(t, -1, -1))})
	})
	t.Run("gap", func(t *testing.T) {
		gap := fsm.Control(fsm.KindSkipOffsets, fsm.SkipOffsets{Gaps: []fsm.Gap{{TP: tp, Fillers: 2}}})
		test(t, partlog.Records, []fsm.Command{gap, fsm.AppendCommand(tp, batch(t, -1, -1)), gap})
	})
}
