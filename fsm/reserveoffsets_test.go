package fsm

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
)

func reserve(tp TP, from, to int64) Command {
	return Control(KindReserveOffsets, ReserveOffsets{Reservations: []Reservation{{TP: tp, From: from, To: to}}})
}

// itemsOf applies one command, and returns its result and everything that it has appended.
func (m *machine) itemsOf(cmd Command) (Result, []Item) {
	m.t.Helper()
	a, err := m.Apply(m.Index+1, EncodeEntry(0, []Command{cmd}))
	if err != nil {
		m.t.Fatal(err)
	}
	return a.Results[0], a.Items
}

// expectGapThenBatch checks that a command appends fillers from one offset to another, and then its batch.
func (m *machine) expectGapThenBatch(cmd Command, from, to int64) []Item {
	m.t.Helper()
	r, items := m.itemsOf(cmd)
	if r.Verdict != Appended || r.BaseOffset != to {
		m.t.Fatalf("the result is %+v, want a batch at offset %d", r, to)
	}
	for i, it := range items {
		isLast := i == len(items)-1
		if it.Base != from || it.IsGap() == isLast {
			m.t.Fatalf("item %d of %d is %+v, at the log end %d; a gap: %t", i, len(items), it.Header, from, it.IsGap())
		}
		from = it.End()
	}
	if from != r.EndOffset() {
		m.t.Fatalf("the items end at %d, and the batch at %d", from, r.EndOffset())
	}
	return items
}

func TestGapIsAppendedWithTheNextBatch(t *testing.T) {
	const first = 2*partlog.GapStep + 1234
	for name, cmd := range map[string]Command{
		"plain":         AppendCommand(testTP, makeBatch(batchSpec{})),
		"idempotent":    AppendCommand(testTP, makeBatch(batchSpec{pid: 5})),
		"merged":        mergedCommand(t, fixedParts(t, 0, 2)...),
		"transactional": inTransaction(turnOf(1, 0, 1), batchSpec{pid: 5}),
	} {
		t.Run(name, func(t *testing.T) {
			m := openMachine(t)
			m.send(batchSpec{count: 3})
			before := m.Partitions[testTP].End()

			_, items := m.itemsOf(reserve(testTP, 3, first))
			m.Group = reload(t, m.Group)
			if p := m.Partitions[testTP]; len(items) > 0 || p.End() != before || p.LastBatch.End() != 3 {
				t.Fatalf("the reservation has moved the log end from %+v to %+v", before, p.End())
			}

			m.expectGapThenBatch(cmd, 3, first)
			m.Group = reload(t, m.Group)
			if length := m.Partitions[testTP].GapLength; length != first-3 {
				t.Errorf("the gap has the length %d", length)
			}
			end := m.Partitions[testTP].NextOffset
			m.expectGapThenBatch(AppendCommand(testTP, makeBatch(batchSpec{})), end, end)
		})
	}
}

func TestOnlyANewBatchBringsTheGap(t *testing.T) {
	m := openMachine(t)
	open := turnOf(1, 0, 1)
	m.send(batchSpec{pid: 5})
	m.applyOne(inTransaction(open, batchSpec{pid: 6}))
	m.applyOne(reserve(testTP, 2, 1000))

	if r := m.send(batchSpec{pid: 5}); r.Verdict != Duplicate || r.BaseOffset != 0 {
		t.Errorf("a retry gets %+v", r)
	}
	if r := m.send(batchSpec{pid: 5, seq: 9}); r.Code != kerr.OutOfOrderSequenceNumber.Code {
		t.Errorf("a batch that is out of order gets %+v", r)
	}
	m.expectMarkers(endOf(open, partlog.Abort, 0), MarkerAt{testTP, 2, partlog.Abort})

	next := AppendCommand(testTP, makeBatch(batchSpec{pid: 5, seq: 1}))
	m.expectGapThenBatch(next, 3, 1000)
	if r := m.applyOne(next); r.Verdict != Duplicate || r.BaseOffset != 1000 {
		t.Errorf("the retry of the batch after the gap gets %+v", r)
	}
}

func TestNoTruncationRemovesAGap(t *testing.T) {
	for name, item := range map[string]int{"before the gap": -1, "at its first filler": 0, "at a later filler": 1} {
		t.Run(name, func(t *testing.T) {
			m := openMachine(t)
			m.applyOne(Control(KindKeepSpans, KeepSpans{}))
			m.send(batchSpec{})
			_, before := m.itemsOf(AppendCommand(testTP, makeBatch(batchSpec{})))
			m.applyOne(reserve(testTP, 2, 1000))
			batch := AppendCommand(testTP, makeBatch(batchSpec{pid: 5}))
			at := append(before, m.expectGapThenBatch(batch, 2, 1000)...)[item+1]

			cut := Truncate{TP: testTP, Index: at.Command.Index, Offset: at.Base, Hash: at.HashBefore, Sequence: at.NextBefore.Sequence}
			if r := m.applyOne(Control(KindTruncate, cut)); r.Verdict != Done {
				t.Fatalf("the truncation gets %+v", r)
			}
			m.Group = reload(t, m.Group)
			if length := m.Partitions[testTP].GapLength; length != 0 {
				t.Errorf("%d offsets still count as fillers, although markers may get them", length)
			}
			m.expectGapThenBatch(batch, at.Base, 1000)
		})
	}
}

func TestSecondReservationHasNoFillersYet(t *testing.T) {
	m := openMachine(t)
	m.applyOne(reserve(testTP, 0, 1000))
	m.send(batchSpec{})
	m.applyOne(reserve(testTP, 1001, 1500))
	if p := m.Partitions[testTP]; p.GapLength != 0 {
		t.Errorf("the %d offsets below %d count as fillers, but offset 1000 has a record", p.GapLength, p.ReservedEnd)
	}
}

func TestReservationIsNeverLowered(t *testing.T) {
	m := openMachine(t)
	m.applyOne(reserve(testTP, 0, 1000))
	m.applyOne(reserve(testTP, 0, 500))
	m.expectRejected("too long", reserve(testTP, 0, MaxReservedOffsets+1), kerr.InvalidRequest.Code)
	m.expectRejected("negative", reserve(testTP, 0, -1), kerr.InvalidRequest.Code)

	closed := m.applyOne(Control(KindClose, Close{CatalogIndex: 1, Topic: testTP.Topic}))
	if got := closed.Closed.LogEnds[testTP.Partition]; got != 1000 {
		t.Errorf("a restore of the deleted topic would continue at %d", got)
	}
}

func TestAdoptedTopicReservesOffsets(t *testing.T) {
	adopted := &Adopted{Sources: []string{"a"}, Partitions: []AdoptedPartition{{End: 5, ReservedEnd: 1000}, {}}}
	for level, verdict := range map[int]Verdict{ReservedOffsetsLevel - 1: Rejected, ReservedOffsetsLevel: Done} {
		m, _ := oneNodeWithTopic(t, level)
		id := m.applyOne(Control(KindReserveTopic, ReserveTopic{Name: "restored"})).Topic
		if r := m.applyOne(Control(KindAdoptTopic, AdoptTopic{Topic: id, Name: "restored", Groups: 1, Adopted: adopted})); r.Verdict != verdict {
			t.Errorf("at level %d: %+v", level, r)
		}
	}

	// The description of the whole topic is in the state of a group that has only the other partition.
	for partition, first := range []int64{1000, 0} {
		m := newMachine(t, 1)
		tp := TP{Topic: 7, Partition: int32(partition)}
		m.applyOne(Control(KindOpenAdopted, Open{Topic: tp.Topic, Name: "t", Total: 2, Partitions: []int32{tp.Partition}, Adopted: adopted}))
		if version := m.stateVersion(); version != reservedStateVersion || !m.Topics[tp.Topic].HasGap {
			t.Errorf("the state has version %d, and the topic is %+v", version, m.Topics[tp.Topic])
		}
		m.expectGapThenBatch(AppendCommand(tp, makeBatch(batchSpec{})), adopted.Partitions[partition].End, first)
	}
}

func TestLookbackCountsAGap(t *testing.T) {
	m := openMachine(t)
	m.send(batchSpec{count: 7})
	first := m.Index + 1
	commands := []Command{AppendCommand(testTP, makeBatch(batchSpec{})), reserve(testTP, 8, 1000), AppendCommand(testTP, makeBatch(batchSpec{}))}
	m.entry(0, commands...)

	entry := EncodeEntry(0, commands)
	l, err := LookBack(m.Group, []TP{testTP}, func(visit func(uint64, []byte) error) error { return visit(first, entry) })
	if err != nil {
		t.Fatal(err)
	}
	items, err := l.Apply(first, entry)
	if err != nil || len(items) != 2 || items[0].Base != 7 || items[1].Base != 1000 {
		t.Errorf("the items are %+v, want two at the offsets 7 and 1000; error: %v", items, err)
	}
}

// The log's hash covers the bytes of the fillers, so the file also shows that no build changes one of any length.
func TestReservedOffsetsFormat(t *testing.T) {
	h, tp, group := historyWithTopic(t)
	batch := AppendCommand(tp, makeBatch(batchSpec{}))
	h.submit(group, batch, reserve(tp, 1, 2*partlog.GapStep), batch, reserve(tp, 2*partlog.GapStep+1, 3*partlog.GapStep))
	compareWithFile(t, h.groups[group], "testdata/state-v19-reserved.hex")
}
