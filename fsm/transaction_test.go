package fsm

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
)

func turnOf(producer uint64, turn int16, number uint64) partlog.Transaction {
	t := partlog.Transaction{Number: number, Writer: partlog.NewWriter(producer)}
	t.Turn = turn
	return t
}

func inTransaction(t partlog.Transaction, s batchSpec) Command {
	s.mutate = func(b []byte) { b[22] |= 0x10 }
	return AppendInTransactionCommand(testTP, t, makeBatch(s))
}

func endOf(t partlog.Transaction, o partlog.Outcome, completedBelow uint64) Command {
	return Control(KindEndTransaction, EndTransaction{Transaction: t, Outcome: o, Partitions: []TP{{Topic: 99}, testTP}, CompletedBelow: completedBelow})
}

func (m *machine) expectMarkers(cmd Command, want ...MarkerAt) Result {
	m.t.Helper()
	r := m.applyOne(cmd)
	if r.Verdict != Done || !slices.Equal(r.Transaction.Markers, want) {
		m.t.Fatalf("%+v, %+v, want the markers %+v", r, r.Transaction, want)
	}
	return r
}

// cut truncates at the item of a result.
func (m *machine) cut(r Result) {
	m.t.Helper()
	it := m.item(r)
	if r := m.applyOne(Control(KindTruncate, Truncate{TP: testTP, Index: it.Command.Index, Offset: it.Base, Hash: it.HashBefore, Sequence: it.NextBefore.Sequence})); r.Verdict != Done {
		m.t.Fatalf("%+v", r)
	}
}

func TestEndedTransactionStaysEnded(t *testing.T) {
	m := openMachine(t)
	first, empty, third := turnOf(1, 0, 1), turnOf(1, 1, 2), turnOf(2, 0, 3)
	m.send(batchSpec{count: 2})
	m.applyOne(inTransaction(first, batchSpec{pid: 100, count: 3}))
	if r := m.applyOne(inTransaction(first, batchSpec{pid: 100, count: 3})); r.Verdict != Duplicate || m.Partitions[testTP].StableOffset() != 2 {
		t.Errorf("a repeat: %+v; stable offset %d", r, m.Partitions[testTP].StableOffset())
	}
	for _, o := range []partlog.Outcome{partlog.Commit, partlog.Commit, partlog.Abort} {
		m.expectMarkers(endOf(first, o, 1), MarkerAt{testTP, 5, partlog.Commit})
	}
	late := batchSpec{pid: 100, seq: 3}
	m.expectRejected("after its end", inTransaction(first, late), kerr.InvalidTxnState.Code)
	m.expectMarkers(endOf(empty, partlog.Abort, 2))
	m.expectRejected("after an end without records", inTransaction(empty, late), kerr.InvalidTxnState.Code)
	m.expectMarkers(endOf(third, partlog.Abort, 3))
	m.expectRejected("below EndedBelow", inTransaction(empty, late), kerr.InvalidTxnState.Code)
	m.expectRejected("not transactional", AppendInTransactionCommand(testTP, turnOf(4, 0, 4), makeBatch(late)), kerr.InvalidRecord.Code)
	if p := m.Partitions[testTP]; p.NextOffset != 6 || p.Sequence != 2 || len(p.transactions.byProducer) != 1 {
		t.Errorf("%s remembers %d transactions", dumpPartition(p), len(p.transactions.byProducer))
	}
}

func TestTruncationKeepsTheOutcome(t *testing.T) {
	m, txn := openMachine(t), turnOf(1, 0, 1)
	m.applyOne(inTransaction(txn, batchSpec{pid: 100, count: 3}))
	refused := m.send(batchSpec{})
	m.expectMarkers(endOf(txn, partlog.Commit, 1), MarkerAt{testTP, 4, partlog.Commit})
	m.cut(refused)
	m.expectRejected("a late batch", inTransaction(txn, batchSpec{pid: 100, seq: 3}), kerr.InvalidTxnState.Code)
	if stable := m.Partitions[testTP].StableOffset(); stable != 0 {
		t.Errorf("without its marker the stable offset is %d", stable)
	}
	if r := m.applyOne(Control(KindEndTransactionsBelow, EndTransactionsBelow{Number: 2})); m.item(r).Outcome != partlog.Commit {
		t.Errorf("EndedBelow appended %+v", m.item(r))
	}
}

func TestEndsOfTruncatedMarkers(t *testing.T) {
	m, ended, open := openMachine(t), turnOf(1, 0, 1), turnOf(2, 0, 2)
	m.applyOne(inTransaction(ended, batchSpec{pid: 100}))
	m.applyOne(inTransaction(open, batchSpec{pid: 200}))
	refused := m.send(batchSpec{})
	m.expectMarkers(endOf(ended, partlog.Commit, 1), MarkerAt{testTP, 3, partlog.Commit})
	if ends := m.EndsOfTruncatedMarkers(); len(ends) > 0 {
		t.Errorf("before the truncation: %+v", ends)
	}

	m.cut(refused)
	ends := m.EndsOfTruncatedMarkers()
	if len(ends) != 1 {
		t.Fatalf("after the truncation: %+v", ends)
	}
	again := Control(KindEndTransaction, ends[0])
	if r := m.applyOne(again); m.item(r).Outcome != partlog.Commit {
		t.Errorf("appended %+v", m.item(r))
	}
	m.applyOne(again)
	if ends, end := m.EndsOfTruncatedMarkers(), m.Partitions[testTP].NextOffset; len(ends) > 0 || end != 3 {
		t.Errorf("after two proposals the log ends at %d, and lacks %+v", end, ends)
	}
}

func TestTruncationBeyondTheRememberedBatches(t *testing.T) {
	m, txn := openMachine(t), turnOf(1, 0, 1)
	var results []Result
	for seq := range int32(keptBatches + 2) {
		results = append(results, m.applyOne(inTransaction(txn, batchSpec{pid: 100, seq: seq})))
	}
	m.cut(results[1])
	m.expectRejected("the removed batch", inTransaction(txn, batchSpec{pid: 100, seq: 1}), kerr.InvalidTxnState.Code)
	m.expectMarkers(endOf(txn, partlog.Abort, 1), MarkerAt{testTP, 1, partlog.Abort})
}

func TestProducerInATransactionIsNotForgotten(t *testing.T) {
	m, txn := openMachine(t), turnOf(1, 0, 1)
	batch := inTransaction(txn, batchSpec{pid: 100})
	m.applyOne(batch)
	for pid := range int64(MaxProducers) {
		m.Partitions[testTP].take(makeBatch(batchSpec{pid: 1000 + pid}), 0)
	}
	m.ClockMs += 2 * ProducerExpiryMs
	m.applyOne(Control(KindExpireProducers, ExpireProducers{}))
	if r := m.applyOne(batch); r.Verdict != Duplicate {
		t.Errorf("a repeat: %+v", r)
	}
}

func TestOpenTransactionsAreLimited(t *testing.T) {
	m := openMachine(t)
	for n := uint64(1); n <= MaxOpenTransactions; n++ {
		m.applyOne(inTransaction(turnOf(n, 0, n), batchSpec{pid: int64(n)}))
	}
	next := inTransaction(turnOf(1<<20, 0, 1<<20), batchSpec{pid: 1 << 20})
	if r := m.applyOne(next); r.Code != kerr.NotEnoughReplicas.Code {
		t.Errorf("one too many: %+v", r)
	}
	m.applyOne(endOf(turnOf(1, 0, 1), partlog.Abort, 1))
	if r := m.applyOne(next); r.Verdict != Appended {
		t.Errorf("after an end: %+v", r)
	}
}

// transactionModel keeps the whole log, and computes from it what the state machine only remembers.
type transactionModel struct {
	*machine
	rand    *rand.Rand
	log     []Item
	safe    int // items that a broker has, so that no truncation removes them
	numbers uint64
	clients [4]struct {
		txn     partlog.Transaction
		outcome partlog.Outcome
	}
	ended []partlog.Transaction
}

// records counts those in the log that match.
func (m *transactionModel) records(match func(partlog.Writer) bool) (n int32) {
	for _, it := range m.log {
		if it.Kind != partlog.Marker && match(it.Writer()) {
			n += it.Count
		}
	}
	return n
}

func (m *transactionModel) stableOffset() int64 {
	for i, it := range m.log {
		ends := func(o Item) bool { return o.Kind == partlog.Marker && o.Writer() == it.Writer() }
		if it.Kind == partlog.Transactional && !slices.ContainsFunc(m.log[i:], ends) {
			return it.Base
		}
	}
	return m.Partitions[testTP].NextOffset
}

// run applies a command, and checks its items as a broker would.
func (m *transactionModel) run(cmd Command) Result {
	m.t.Helper()
	a, err := m.Apply(m.Index+1, EncodeEntry(0, []Command{cmd}))
	if err != nil {
		m.t.Fatal(err)
	}
	for _, it := range a.Items {
		w := it.Writer()
		before := m.records(func(o partlog.Writer) bool { return o == w })
		ended := w.Producer != 0 && slices.ContainsFunc(m.log, func(o Item) bool { return o.Kind == partlog.Marker && o.Writer() == w })
		if ended || it.Kind == partlog.Marker && before == 0 || it.Kind != partlog.Marker && it.Sequence != before {
			m.t.Fatalf("%s %+v follows %d records of its writer; that has ended: %t", it.Kind, it.Header, before, ended)
		}
		if m.log = append(m.log, it); it.StableAfter != m.stableOffset() {
			m.t.Fatalf("stable offset %d, want %d", it.StableAfter, m.stableOffset())
		}
	}
	return a.Results[0]
}

func (m *transactionModel) completedBelow() uint64 {
	completedBelow := m.numbers + 1
	for _, c := range m.clients {
		if c.txn.Number != 0 && !slices.Contains(m.ended, c.txn) {
			completedBelow = min(completedBelow, c.txn.Number)
		}
	}
	return completedBelow
}

func (m *transactionModel) step() {
	i := m.rand.IntN(len(m.clients))
	c := &m.clients[i]
	if c.txn.Number == 0 || slices.Contains(m.ended, c.txn) {
		m.numbers++
		c.txn, c.outcome = turnOf(uint64(i), c.txn.Turn+1, m.numbers), partlog.Undecided
	}
	next := batchSpec{pid: int64(100 + i), count: 1 + m.rand.Int32N(3), seq: m.records(func(w partlog.Writer) bool { return w.Producer == c.txn.Producer })}
	switch n := m.rand.IntN(20); {
	case n < 3:
		m.run(AppendCommand(testTP, makeBatch(batchSpec{count: 2})))
	case n < 10:
		if r := m.run(inTransaction(c.txn, next)); (r.Verdict == Appended) != (c.outcome == partlog.Undecided) {
			m.t.Fatalf("a batch of a transaction that is %s: %+v", c.outcome, r)
		}
	case n < 15:
		if c.outcome == partlog.Undecided {
			c.outcome = partlog.Commit + partlog.Outcome(m.rand.IntN(2))
		}
		m.run(endOf(c.txn, c.outcome, m.completedBelow()))
		if n < 13 { // it is answered
			m.safe, m.ended = len(m.log), append(m.ended, c.txn)
		}
	case n < 17 && len(m.ended) > 0:
		late := m.ended[m.rand.IntN(len(m.ended))]
		if r := m.run(inTransaction(late, next)); r.Verdict != Rejected {
			m.t.Fatalf("a late batch: %+v", r)
		}
		m.run(endOf(late, partlog.Abort, min(m.completedBelow(), late.Number)))
	case len(m.log) > m.safe:
		m.safe = max(m.safe, len(m.log)-keptBatches)
		at := m.safe + m.rand.IntN(len(m.log)-m.safe)
		it := m.log[at]
		if r := m.run(Control(KindTruncate, Truncate{TP: testTP, Index: m.Index, Offset: it.Base, Hash: it.HashBefore, Sequence: it.NextBefore.Sequence})); r.Verdict != Done {
			m.t.Fatalf("%+v", r)
		}
		m.log, m.safe = m.log[:at], at
	}
}

// Through truncations, repeats, late batches and snapshots, each transaction's sequences count its
// records, it gets one marker if it has any, and the stable offset is the log's.
func TestTransactionsAgainstTheirLog(t *testing.T) {
	for seed := range uint64(40) {
		m := &transactionModel{machine: openMachine(t), rand: rand.New(rand.NewPCG(seed, 0))}
		for n := range 300 {
			m.step()
			if got := m.Partitions[testTP].StableOffset(); got != m.stableOffset() {
				t.Fatalf("seed %d: stable offset %d, want %d", seed, got, m.stableOffset())
			}
			if n%7 != 0 {
				continue
			}
			state := m.Encode()
			g, err := DecodeGroup(state)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			if g.Partitions[testTP] = g.Partitions[testTP].clone(); !bytes.Equal(g.Encode(), state) {
				t.Fatalf("seed %d: the state differs after a snapshot", seed)
			}
			m.Group = g
		}
	}
}

// Whatever a command's body is, the state can be written and read again.
func FuzzTransactionCommands(f *testing.F) {
	for _, cmd := range []Command{inTransaction(turnOf(1, 1, 2), batchSpec{pid: 100, seq: 1}), endOf(turnOf(1, 0, 1), partlog.Commit, 1),
		Control(KindEndTransactionsBelow, EndTransactionsBelow{Number: 2})} {
		f.Add(byte(cmd.Kind-KindAppendInTransaction), slices.Concat(cmd.Body, cmd.batch))
	}
	f.Fuzz(func(t *testing.T, kind byte, body []byte) {
		m := openMachine(t)
		m.applyOne(inTransaction(turnOf(1, 0, 1), batchSpec{pid: 100}))
		if _, err := m.Apply(m.Index+1, EncodeEntry(0, []Command{{Kind: KindAppendInTransaction + Kind(kind%3), Body: body}})); err != nil {
			return
		}
		if g, err := DecodeGroup(m.Encode()); err != nil || !bytes.Equal(g.Encode(), m.Encode()) {
			t.Fatalf("the state cannot be read: %v", err)
		}
	})
}
