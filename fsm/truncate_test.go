package fsm

import (
	"fmt"
	"math/rand"
	"slices"
	"testing"

	"lockstep/fsm/partlog"

	"github.com/twmb/franz-go/pkg/kerr"
)

// truncateAt returns the command that removes the batch of a result, and everything after
// it.
func (m *machine) truncateAt(index uint64, r Result, before uint64) Command {
	return Control(KindTruncate, Truncate{TP: r.TP, Index: index, Offset: r.BaseOffset, Hash: before, Sequence: m.item(r).Sequence})
}

// expectRejected applies a command that must change nothing.
func (m *machine) expectRejected(what string, cmd Command, code int16) {
	m.t.Helper()
	before := dump(m.Group)
	r := m.applyOne(cmd)
	if r.Verdict != Rejected || r.Code != code || r.Message == "" {
		m.t.Errorf("%s: %+v, want code %d", what, r, code)
	}
	if after := dump(m.Group); after != before {
		m.t.Errorf("%s was refused, but the state changed from\n%s\nto\n%s", what, before, after)
	}
}

func TestTruncateRestoresThePartition(t *testing.T) {
	m := openMachine(t)
	m.send(batchSpec{count: 3})
	m.send(batchSpec{pid: 100, count: 2})
	want := *m.Partitions[testTP]
	refused := m.send(batchSpec{pid: 100, seq: 2, count: 4})
	index := m.Index
	m.send(batchSpec{count: 3})
	good := Truncate{TP: testTP, Index: index, Offset: 5, Hash: want.Hash, Sequence: 5}
	for what, edit := range map[string]func(*Truncate){
		"no entry":              func(c *Truncate) { c.Index = 0 },
		"an entry to come":      func(c *Truncate) { c.Index = m.Index + 100 },
		"another sequence":      func(c *Truncate) { c.Sequence = 4 },
		"within a kept batch":   func(c *Truncate) { c.Offset, c.Sequence = 6, 6 },
		"within an older batch": func(c *Truncate) { c.Offset, c.Sequence = 4, 4 },
		"within the last batch": func(c *Truncate) { c.Offset, c.Sequence = 10, 10 },
	} {
		c := good
		edit(&c)
		m.expectRejected(what, Control(KindTruncate, c), kerr.InvalidRequest.Code)
	}
	for _, offset := range []int64{12, 13, 1 << 62, -1} {
		c := good
		c.Offset, c.Sequence = offset, int32(offset)
		m.expectRejected(fmt.Sprint("offset ", offset), Control(KindTruncate, c), kerr.OffsetOutOfRange.Code)
	}
	c := good
	c.TP.Partition++
	m.expectRejected("another partition", Control(KindTruncate, c), kerr.UnknownTopicOrPartition.Code)

	r := m.applyOne(m.truncateAt(index, refused, want.Hash))
	if r.Verdict != Done || r.TP != testTP || r.BaseOffset != 5 || r.Truncated.Hash != want.Hash {
		t.Fatalf("%+v", r)
	}
	p := m.Partitions[testTP]
	if p.NextOffset != 5 || p.Sequence != 5 || p.Hash != want.Hash || p.LastBatch != (partlog.Header{}) {
		t.Errorf("the partition is now %s", dumpPartition(p))
	}
	if want := []partlog.HashPoint{{Offset: 5, Hash: want.Hash, Sequence: 5}}; !slices.Equal(p.HashPoints, want) {
		t.Errorf("checkpoints %v, want %v", p.HashPoints, want)
	}
	m.expectRejected("the cut again", m.truncateAt(index, refused, want.Hash), kerr.InvalidRequest.Code)
	if r := m.send(batchSpec{pid: 100, seq: 2, count: 4}); r.Verdict != Appended || r.BaseOffset != 5 || m.item(r).Sequence != 5 {
		t.Errorf("the refused batch, sent again: %+v", r)
	}
	m.expectRejected("the cut again, after an append there", m.truncateAt(index, refused, want.Hash), kerr.InvalidRequest.Code)
	wrong := m.truncateAt(m.Index, refused, want.Hash+1)
	m.expectRejected("another hash than the checkpoint's", wrong, kerr.InvalidRequest.Code)
	if r := m.applyOne(m.truncateAt(m.Index-3, refused, want.Hash)); r.Verdict != Done {
		t.Errorf("a cut of what came after the cut: %+v", r)
	}
}

func TestTruncateRespectsTheLogStart(t *testing.T) {
	m := openMachine(t)
	m.send(batchSpec{count: 3})
	index, before := m.Index+1, m.Partitions[testTP].Hash
	r := m.send(batchSpec{count: 3})
	m.applyOne(Control(KindLogStart, LogStart{TP: testTP, Offset: 4}))
	m.expectRejected("below the log start", m.truncateAt(index, r, before), kerr.OffsetOutOfRange.Code)
}

// A batch that was appended after a truncation, in the same entry, can be truncated too.
func TestTruncateTwiceInOneEntry(t *testing.T) {
	m := openMachine(t)
	first := m.send(batchSpec{})
	results := m.entry(0, m.truncateAt(m.Index, first, 0), AppendCommand(testTP, makeBatch(batchSpec{})))
	if results[0].Verdict != Done || results[1].Verdict != Appended || results[1].BaseOffset != 0 {
		t.Fatalf("%+v", results)
	}
	if r := m.applyOne(m.truncateAt(m.Index, results[1], 0)); r.Verdict != Done {
		t.Fatalf("%+v", r)
	}
}

// What an idempotent producer may send after its batches were truncated, and the results.
func TestProducersAfterATruncation(t *testing.T) {
	type step struct {
		epoch   int16
		seq     int32
		verdict Verdict
		code    int16
	}
	// seqs are sent before the truncation, in epoch 0; cut is the first truncated one.
	cases := map[string]struct {
		seqs   []int32
		cut    int
		forgot bool
		steps  []step
	}{
		"all batches":                      {[]int32{0, 1}, 0, false, []step{{0, 1, Rejected, 45}, {0, 0, Appended, 0}, {0, 1, Appended, 0}, {0, 0, Duplicate, 0}}},
		"the last batch":                   {[]int32{0, 1, 2}, 2, false, []step{{0, 1, Duplicate, 0}, {0, 3, Rejected, 45}, {0, 2, Appended, 0}, {0, 3, Appended, 0}}},
		"all remembered batches":           {[]int32{0, 1, 2, 3, 4, 5, 6}, 2, false, []step{{0, 1, Rejected, 45}, {0, 3, Rejected, 45}, {0, 2, Appended, 0}, {0, 3, Appended, 0}}},
		"more than the remembered batches": {[]int32{0, 1, 2, 3, 4, 5, 6}, 1, true, []step{{0, 1, Appended, 0}, {0, 2, Appended, 0}}},
		"the client gives up the batch":    {[]int32{0, 1, 2}, 1, false, []step{{1, 2, Rejected, 45}, {1, 0, Appended, 0}, {1, 1, Appended, 0}, {0, 1, Rejected, 47}}},
		"sequence before 0":                {[]int32{0, 1}, 0, false, []step{{0, 1<<31 - 1, Rejected, 45}, {0, 0, Appended, 0}}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			m := openMachine(t)
			m.send(batchSpec{})
			var cut Command
			for i, seq := range c.seqs {
				before := m.Partitions[testTP].Hash
				r := m.send(batchSpec{pid: 100, seq: seq})
				if r.Verdict != Appended {
					t.Fatalf("%+v", r)
				}
				if i == c.cut {
					cut = m.truncateAt(m.Index, r, before)
				}
			}
			if r := m.applyOne(cut); r.Verdict != Done {
				t.Fatalf("%+v", r)
			}
			m.Group = reload(t, m.Group)
			if got := m.Partitions[testTP].forgotProducers; got != c.forgot {
				t.Errorf("forgot %t, want %t", got, c.forgot)
			}
			for i, s := range c.steps {
				if r := m.send(batchSpec{pid: 100, epoch: s.epoch, seq: s.seq}); r.Verdict != s.verdict || r.Code != s.code {
					t.Errorf("step %d: %+v, want %+v", i, r, s)
				}
			}
		})
	}
}

// A forgotten producer returns in the middle of its sequences. Its earlier batches may be
// at any lower offset.
func TestDeepTruncationForgetsReturnedProducers(t *testing.T) {
	for name, c := range map[string]struct {
		at      int // the first truncated batch
		verdict Verdict
	}{
		"at its first batch": {1, Rejected},
		"below it":           {0, Appended},
	} {
		t.Run(name, func(t *testing.T) {
			m := openMachine(t)
			m.Partitions[testTP].forgotProducers = true
			first := m.send(batchSpec{})
			index := m.Index
			cut := m.truncateAt(index, first, 0)
			if before := m.Partitions[testTP].Hash; c.at == 1 {
				r := m.send(batchSpec{pid: 100, seq: 77})
				cut = m.truncateAt(m.Index, r, before)
			} else {
				m.send(batchSpec{pid: 100, seq: 77})
			}
			if r := m.applyOne(cut); r.Verdict != Done {
				t.Fatalf("%+v", r)
			}
			if r := m.send(batchSpec{pid: 100, seq: 70}); r.Verdict != c.verdict {
				t.Errorf("%+v, want verdict %d", r, c.verdict)
			}
		})
	}
}

// When a client starts a new epoch, it gives its batches in flight new sequences. After a
// truncation of any depth only the epoch counts.
func TestProducerAfterATruncationBelowItsEpoch(t *testing.T) {
	m := openMachine(t)
	first := m.send(batchSpec{pid: 100})
	index := m.Index
	for seq := range int32(6) {
		m.send(batchSpec{pid: 100, seq: 1 + seq})
	}
	m.send(batchSpec{pid: 100, epoch: 1})
	if r := m.applyOne(m.truncateAt(index, first, 0)); r.Verdict != Done {
		t.Fatalf("%+v", r)
	}
	for i, s := range []struct {
		epoch int16
		seq   int32
		code  int16
	}{{0, 0, 47}, {1, 1, 45}, {1, 0, 0}, {1, 1, 0}} {
		if r := m.send(batchSpec{pid: 100, epoch: s.epoch, seq: s.seq}); r.Code != s.code {
			t.Errorf("step %d: %+v, want code %d", i, r, s.code)
		}
	}
}

// The end of a random log is truncated, and the producers send it again. The state must
// equal that of a log that never had that end.
func TestTruncatedBatchesLeaveNoTrace(t *testing.T) {
	for seed := range int64(60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { truncateAndResend(t, rand.New(rand.NewSource(seed))) })
	}
}

// sender produces a random load. A producer starts a new epoch only with nothing in flight,
// because a client then gives its batches in flight new sequences.
type sender struct {
	rnd      *rand.Rand
	next     map[int64]batchSpec
	inFlight map[int64]int // counted by the test
}

func (s *sender) batch() batchSpec {
	pid := int64(s.rnd.Intn(6))
	b := s.next[pid]
	if pid > 0 {
		b.pid = 100 + pid
	}
	b.count, b.fill = int32(1+s.rnd.Intn(3)), byte(s.rnd.Intn(256))
	if s.rnd.Intn(10) == 0 && s.inFlight[b.pid] == 0 {
		b.epoch, b.seq = b.epoch+1, 0
	}
	after := b
	after.seq = addSequence(b.seq, b.count)
	s.next[pid] = after
	return b
}

func truncateAndResend(t *testing.T, rnd *rand.Rand) {
	load := &sender{rnd: rnd, next: make(map[int64]batchSpec), inFlight: make(map[int64]int)}
	a := openMachine(t)
	if rnd.Intn(2) == 0 {
		a.applyOne(Control(KindRecover, Recover{Number: 3}))
	}
	for range rnd.Intn(40) {
		a.send(load.batch())
	}
	b := &machine{t: t, Group: reload(t, a.Group)}

	// At most five batches of each producer are truncated.
	var cut []batchSpec
	index, hash := a.Index+1, a.Partitions[testTP].Hash
	var first Result
	for range 1 + rnd.Intn(25) {
		s := load.batch()
		cut = append(cut, s)
		load.inFlight[s.pid]++
		if load.inFlight[s.pid] > keptBatches && s.pid > 0 {
			break
		}
		r := a.send(s)
		if r.Verdict != Appended {
			t.Fatalf("%+v", r)
		}
		if len(cut) == 1 {
			first = r
		}
		if rnd.Intn(20) == 0 && s.pid == 0 {
			a.applyOne(Control(KindRecover, Recover{Number: 7}))
			b.applyOne(Control(KindRecover, Recover{Number: 7}))
		}
	}
	if r := a.applyOne(a.truncateAt(index, first, hash)); r.Verdict != Done {
		t.Fatalf("%+v", r)
	}
	if rnd.Intn(2) == 0 {
		a.Group = reload(t, a.Group)
	}
	// The producers send their batches again, each in its order, and then new ones.
	for range 30 {
		cut = append(cut, load.batch())
	}
	for i, s := range cut {
		x, y := a.send(s), b.send(s)
		if show(&x) != show(&y) || x.Verdict != Appended {
			t.Fatalf("batch %d %+v:\nafter a cut %s\nnever there %s", i, s, show(&x), show(&y))
		}
	}
	p, q := a.Partitions[testTP], b.Partitions[testTP]
	if p.NextOffset != q.NextOffset || p.Sequence != q.Sequence || p.Hash != q.Hash || p.LastBatch != q.LastBatch ||
		p.Epoch != q.Epoch || p.EpochStart != q.EpochStart || p.LogStart != q.LogStart || p.forgotProducers != q.forgotProducers {
		t.Errorf("after a cut:\n%s\nnever there:\n%s", dumpPartition(p), dumpPartition(q))
	}
	for pr := range q.producers.newestFirst() {
		x, y := *p.producers.get(pr.id), *pr
		if x.epoch != y.epoch || x.lastSeq != y.lastSeq || x.offsets != y.offsets || x.counts != y.counts {
			t.Errorf("producer %d: after a cut %+v, never there %+v", pr.id, x, y)
		}
	}
}

func TestLogStartRises(t *testing.T) {
	m := openMachine(t)
	m.send(batchSpec{count: 10})
	raise := func(offset int64) Command { return Control(KindLogStart, LogStart{TP: testTP, Offset: offset}) }
	for _, s := range []struct{ offset, want int64 }{{4, 4}, {3, 4}, {-1, 4}, {4, 4}, {10, 10}, {0, 10}} {
		if r := m.applyOne(raise(s.offset)); r.Verdict != Done || r.TP != testTP || r.BaseOffset != s.want || m.Partitions[testTP].LogStart != s.want {
			t.Errorf("raised to %d: %+v, log start %d, want %d", s.offset, r, m.Partitions[testTP].LogStart, s.want)
		}
	}
	m.expectRejected("beyond the end", raise(11), kerr.OffsetOutOfRange.Code)
	m.expectRejected("not open", Control(KindLogStart, LogStart{TP: TP{Topic: 9, Partition: 9}}), kerr.UnknownTopicOrPartition.Code)
	if r := m.send(batchSpec{}); r.BaseOffset != 10 {
		t.Errorf("the next batch stands at %d", r.BaseOffset)
	}
}

func TestRecoverStartsAnEpoch(t *testing.T) {
	m := openMachine(t)
	m.send(batchSpec{pid: 100, count: 4})
	other := m.OnlyPartition(testTP)
	for _, s := range []struct{ number, want int16 }{{2, 2}, {1, 2}, {2, 2}, {-5, 2}} {
		start, seq := m.Partitions[testTP].EpochStart, m.Partitions[testTP].Sequence
		if s.number > 0 && s.want == s.number && start == 0 {
			start, seq = 4, 0
		}
		m.applyOne(Control(KindRecover, Recover{Number: s.number}))
		if p := m.Partitions[testTP]; m.Recovery != s.want || p.Epoch != s.want || p.EpochStart != start || p.Sequence != seq || p.NextOffset != 4 {
			t.Fatalf("recovery %d: %s", s.number, dump(m.Group))
		}
	}
	// A recovery does not concern the client's producer: it continues.
	r := m.send(batchSpec{pid: 100, seq: 4})
	if r.Verdict != Appended || m.item(r).Epoch != 2 || m.item(r).Sequence != 0 || r.BaseOffset != 4 {
		t.Fatalf("%+v", r)
	}
	if l := m.Partitions[testTP].LastBatch; l != (partlog.Header{Base: 4, Count: 1, CRC: m.item(r).CRC, Sequence: 0, Epoch: 2}) {
		t.Errorf("last batch %+v", l)
	}
	m.applyOne(Control(KindOpen, Open{CatalogIndex: 2, Topic: 7, Name: "t", Total: 4, Partitions: []int32{0}}))
	if r := m.applyOne(AppendCommand(TP{Topic: 7, Partition: 0}, makeBatch(batchSpec{}))); m.item(r).Epoch != 2 {
		t.Errorf("a partition opened after the recovery: %+v", r)
	}
	if _, err := other.Apply(other.Index+1, EncodeEntry(0, []Command{Control(KindRecover, Recover{Number: 2})})); err != nil || other.Partitions[testTP].Epoch != 2 {
		t.Errorf("a copy of one partition: %v, %s", err, dump(other))
	}
}

// A truncation before the start of the epoch moves that start: brokers accept a new epoch
// only from sequence 0 on.
func TestTruncateBeforeARecovery(t *testing.T) {
	m := openMachine(t)
	m.send(batchSpec{count: 4})
	before := m.Partitions[testTP].Hash
	refused := m.send(batchSpec{count: 2})
	index := m.Index
	m.applyOne(Control(KindRecover, Recover{Number: 1}))
	m.send(batchSpec{count: 3})
	if r := m.applyOne(m.truncateAt(index, refused, before)); r.Verdict != Done || r.BaseOffset != 4 {
		t.Fatalf("%+v", r)
	}
	if r := m.send(batchSpec{}); r.BaseOffset != 4 || m.item(r).Sequence != 0 || m.item(r).Epoch != 1 {
		t.Errorf("%+v", r)
	}
	if p := m.Partitions[testTP]; p.EpochStart != 4 || p.HashPoints[0].Sequence != 0 {
		t.Errorf("%s", dumpPartition(p))
	}
}
