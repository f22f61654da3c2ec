package logrescue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

var orders = fsm.TP{Topic: 1}

// testLog has one command in each entry.
type testLog struct {
	commands          []fsm.Command
	first, checkpoint uint64
}

func (l testLog) Entry(index uint64) ([]byte, error) {
	if index < l.first {
		return nil, errors.New("trimmed")
	}
	return fsm.EncodeEntry(0, l.commands[index-1:index]), nil
}

func (l testLog) Checkpoint() (*fsm.Group, error) {
	g := fsm.NewGroup(1)
	for i := range l.checkpoint {
		if _, err := g.Apply(i+1, fsm.EncodeEntry(0, l.commands[i:i+1])); err != nil {
			return nil, err
		}
	}
	return g, nil
}

// batch has one record, whose timestamp is its sequence.
func batch(t testing.TB, producer int64, sequence int32) kafkawire.Batch {
	t.Helper()
	b, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: int64(sequence), Payload: []byte{1, 1, 0}}}, producer, 0, sequence)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestReaderPlacesBatches(t *testing.T) {
	sent := func(sequences ...int32) (all []fsm.Command) {
		for _, s := range sequences {
			all = append(all, fsm.AppendCommand(orders, batch(t, 7, s)))
		}
		return all
	}
	txn := partlog.Transaction{Number: 1, Writer: partlog.NewWriter(1)}
	transactional := batch(t, 8, 0)
	transactional[22] |= 0x10
	begin := fsm.AppendInTransactionCommand(orders, txn, transactional)
	commit := fsm.Control(fsm.KindEndTransaction, fsm.EndTransaction{Transaction: txn, Outcome: partlog.Commit, Partitions: []fsm.TP{orders}})
	truncate := fsm.Control(fsm.KindTruncate, fsm.Truncate{TP: orders, Index: 3, Offset: 1, Sequence: 1})
	open := fsm.Control(fsm.KindOpen, fsm.Open{Topic: orders.Topic, Name: "orders", Total: 1, Partitions: []int32{0}})

	for name, c := range map[string]struct {
		trimmed, before, after []fsm.Command // before and after the checkpoint
		from, to               int64
		want                   string // sequence@offset, with ? if uncertain
	}{
		"across the checkpoint":       {sent(0, 1), sent(2, 3, 4), sent(5, 6), 3, 6, "3@3 4@4 5@5"},
		"a retry":                     {sent(0), sent(1, 2, 1, 2, 3), sent(3), 0, 4, "1@1 2@2 3@3"},
		"a batch overtakes the first": {sent(0), sent(2, 1, 2), nil, 0, 3, "1@1 2@2"},
		"a retry of a trimmed batch":  {sent(0, 1, 2), sent(1, 3, 4), nil, 3, 5, "1@2? 3@3? 4@4?"},
		"a truncation":                {sent(0), nil, slices.Concat(sent(1, 2), []fsm.Command{truncate}, sent(1)), 0, 3, "1@1"},
		"an earlier truncation":       {sent(0), slices.Concat(sent(1), []fsm.Command{truncate}, sent(1, 2)), nil, 1, 3, "1@0? 1@1? 2@2?"},
		"a marker behind the loss":    {sent(0), []fsm.Command{begin}, append(sent(1), commit), 1, 2, "0@1 marker"},
		"a marker of trimmed records": {[]fsm.Command{begin}, append(sent(0, 1), commit), nil, 0, 2, "0@2"},
	} {
		t.Run(name, func(t *testing.T) {
			log := testLog{commands: slices.Concat([]fsm.Command{open}, c.trimmed, c.before, c.after), first: uint64(len(c.trimmed) + 2)}
			log.checkpoint = log.first + uint64(len(c.before)) - 1
			r, err := newReader(t.Context(), log, log.first, uint64(len(log.commands)), []fsm.Loss{{TP: orders, From: c.from, To: c.to}})

			var got []string
			for err == nil {
				var all []found
				all, err = r.read()
				for _, f := range all {
					got = append(got, describe(f))
				}
			}
			if !errors.Is(err, errEnd) || strings.Join(got, " ") != c.want {
				t.Errorf("got %q and %v, want %q", got, err, c.want)
			}
		})
	}
}

func describe(f found) string {
	b := kafkawire.Batch(f.Batch)
	if b.IsControl() {
		return "marker"
	}

	text := fmt.Sprintf("%d@%d", b.BaseTimestamp(), b.BaseOffset())
	if f.Uncertain {
		text += "?"
	}
	return text
}
