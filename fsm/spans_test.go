package fsm

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"lockstep/kafkawire"
)

// stamped returns a batch of one record with a max timestamp.
func stamped(ms int64, size int) kafkawire.Batch {
	return makeBatch(batchSpec{size: size, mutate: func(b []byte) { binary.BigEndian.PutUint64(b[35:], uint64(ms)) }})
}

func TestSpansBeginWithTheirCommand(t *testing.T) {
	m := openMachine(t)
	m.entry(500, AppendCommand(testTP, stamped(7, 0)))
	p := m.Partitions[testTP]
	if p.Spans != nil || m.stateVersion() != accessStateVersion {
		t.Fatalf("before the command: spans %+v in state version %d", p.Spans, m.stateVersion())
	}
	m.applyOne(Control(KindKeepSpans, KeepSpans{}))
	m.entry(100, AppendCommand(testTP, stamped(9000, 9)), AppendCommand(testTP, stamped(-1, 9)), AppendCommand(testTP, stamped(8000, 9)))
	m.applyOne(Control(KindKeepSpans, KeepSpans{}))
	want := []Span{UnreadSpan(1, 500), {End: 4, Bytes: 210, FirstMs: 9000, NewestMs: 9000, BeganMs: 600, UntimedMs: 601}}
	if got := reload(t, m.Group).Partitions[testTP].Spans; !slices.Equal(got, want) {
		t.Errorf("spans %+v, want %+v", got, want)
	}
	adopted := &Adopted{Sources: []string{"h"}, Partitions: []AdoptedPartition{{Start: 5, End: 50}}}
	m.applyOne(Control(KindOpenAdopted, Open{CatalogIndex: 2, Topic: 8, Name: "old", Total: 1, Partitions: []int32{0}, Adopted: adopted}))
	if got := m.Partitions[TP{Topic: 8}].Spans; !slices.Equal(got, []Span{UnreadSpan(50, 600)}) {
		t.Errorf("an adopted partition has the spans %+v", got)
	}
}

// Whatever is appended, deleted and truncated, spans never make records look older or a log larger.
func TestSpansDescribeTheLog(t *testing.T) {
	for seed := range uint64(8) {
		rng := rand.New(rand.NewPCG(seed, 1))
		m := openMachine(t)
		m.applyOne(Control(KindKeepSpans, KeepSpans{}))
		p := m.Partitions[testTP]
		var log []kafkawire.Batch // by offset
		var items []Item
		for step := range 1500 {
			switch n := rng.IntN(400); {
			case n == 0:
				m.applyOne(Control(KindLogStart, LogStart{TP: testTP, Offset: p.LogStart + rng.Int64N(p.NextOffset-p.LogStart+1)}))
			case n == 1 && p.NextOffset > p.LogStart:
				it := items[p.LogStart+rng.Int64N(p.NextOffset-p.LogStart)]
				m.applyOne(Control(KindTruncate, Truncate{TP: testTP, Index: m.Index, Offset: it.Base, Hash: it.HashBefore, Sequence: it.Sequence}))
				log, items = log[:it.Base], items[:it.Base]
			default:
				b := stamped(rng.Int64N(5000)+m.ClockMs, rng.IntN(1<<rng.IntN(16)))
				log, items = append(log, b), append(items, m.item(m.entry(rng.Uint32N(1<<rng.IntN(15)), AppendCommand(testTP, b))[0]))
			}
			if step%25 == 0 {
				checkSpans(t, reload(t, m.Group).Partitions[testTP], log)
			}
		}
	}
}

func checkSpans(t *testing.T, p *Partition, log []kafkawire.Batch) {
	t.Helper()
	from := p.LogStart
	for i, s := range p.Spans {
		var bytes, newest int64
		for _, b := range log[from:s.End] {
			bytes, newest = bytes+int64(len(b)), max(newest, b.MaxTimestamp())
		}
		if s.NewestMs < newest || i > 0 && s.Bytes > bytes {
			t.Fatalf("span %+v from offset %d has %d bytes, the newest from %d", s, from, bytes, newest)
		}
		from = s.End
	}
	if from != int64(len(log)) || len(p.Spans) > maxSpans {
		t.Fatalf("%d spans end at %d, the log at %d", len(p.Spans), from, len(log))
	}
}

// However long a log gets, no span has much of it.
func TestSpansStayEven(t *testing.T) {
	m := openMachine(t)
	m.applyOne(Control(KindKeepSpans, KeepSpans{}))
	const batches = 20_000
	b := stamped(1, 2000)
	for range batches {
		m.entry(50, AppendCommand(testTP, b))
	}
	for _, s := range m.Partitions[testTP].Spans {
		if s.Bytes > batches*int64(len(b))/20 {
			t.Errorf("span %+v has more than a 20th of the log", s)
		}
	}
}

// A leader that decided by the settings before a change deletes nothing after it.
func TestExpiryNeedsTheSettingsThatItSaw(t *testing.T) {
	m := openMachine(t)
	m.send(batchSpec{count: 5})
	m.applyOne(Control(KindConfig, Config{CatalogIndex: 2, Topic: testTP.Topic, Revision: 1, Config: map[string]string{"retention.ms": "-1"}}))
	if r := m.applyOne(Control(KindLogStart, LogStart{TP: testTP, Offset: 5, Revision: new(uint64(0))})); r.Code != CodeStaleRevision || m.Partitions[testTP].LogStart != 0 {
		t.Errorf("by older settings: %+v", r)
	}
	if r := m.applyOne(Control(KindLogStart, LogStart{TP: testTP, Offset: 3, Revision: new(uint64(1))})); r.Verdict != Done || r.BaseOffset != 3 {
		t.Errorf("by the group's settings: %+v", r)
	}
}
