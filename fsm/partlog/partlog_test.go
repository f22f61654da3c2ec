package partlog

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"lockstep/kafkawire"
)

func at(offset int64, epoch int16, sequence int32) Position {
	return Position{Offset: offset, Next: EpochSequence{epoch, sequence, true}}
}

func TestEveryKindHasTraits(t *testing.T) {
	for k := range Kinds {
		if k.String() == "" {
			t.Errorf("kind %d has no traits", k)
		}
	}
}

// The hash is in snapshots and in the Raft log.
func TestHashIsPinned(t *testing.T) {
	first, second := Item{Count: 1, CRC: 1, Length: 100}, Item{Base: 1, Count: 1, CRC: 2, Length: 101}
	if got := (Position{}).Advance(first).Advance(second).Hash; got != 0xacaed806d490da41 {
		t.Errorf("%#x", got)
	}
}

func TestSequencesWrap(t *testing.T) {
	it := Item{Base: 10, Count: 3, Sequence: math.MaxInt32 - 1, Epoch: 2}
	end := it.After()
	if end != at(13, 2, 1) {
		t.Errorf("it ends at %+v", end)
	}
	if back, start := end.Rewind(10, 4); back != it.At(10) || start != 4 {
		t.Errorf("rewound to %+v in an epoch from %d", back, start)
	}
	if back, start := end.Rewind(3, 4); back != at(3, 2, 0) || start != 3 {
		t.Errorf("rewound before the epoch to %+v, from %d", back, start)
	}
	if !it.At(10).Precedes(end.Next) || end.Precedes(it.EpochSequence()) || !end.Precedes(EpochStart(3)) || end.Precedes(EpochSequence{1, 5, true}) {
		t.Error("stamps are in the wrong order")
	}
}

func TestWhatMayComeNext(t *testing.T) {
	for s, want := range map[EpochSequence]bool{{2, 7, true}: true, {3, 0, true}: true, {2, 8, true}: false, {2, 0, true}: false, {3, 7, true}: false, {1, 0, true}: false} {
		if err := at(20, 2, 7).Admits(s); (err == nil) != want {
			t.Errorf("%+v: %v", s, err)
		}
	}
}

// Whatever Gap accepts, its fillers are admitted one after the other and lead to the other side.
func TestFillersBridgeAGap(t *testing.T) {
	rnd, bridged := rand.New(rand.NewPCG(1, 2)), 0
	for range 2000 {
		p := at(100, 1, rnd.Int32N(6))
		to := at(101+rnd.Int64N(5), int16(rnd.IntN(3)), rnd.Int32N(10))
		runs, err := p.Gap(to)
		if err != nil {
			continue
		}
		bridged++
		for _, run := range slices.DeleteFunc(runs, func(r Run) bool { return r.From.Offset == r.To }) {
			filler, err := run.From.NewFiller(0, int32(run.To-run.From.Offset))
			if err != nil || filler.Kind != Filler || filler.Base != p.Offset || p.Admits(filler.EpochSequence()) != nil {
				t.Fatalf("at %+v on the way to %+v: %+v, %v", p, to, filler.Header, err)
			}
			p = p.Advance(filler)
		}
		if p.Offset != to.Offset || p.Admits(to.Next) != nil {
			t.Fatalf("came to %+v, not to %+v", p, to)
		}
	}
	if bridged < 100 || bridged > 1900 {
		t.Errorf("%d gaps were bridged", bridged)
	}
}

func FuzzRead(f *testing.F) {
	filler, err := at(0, 1, 5).NewFiller(7, 3)
	if err != nil {
		f.Fatal(err)
	}
	f.Add([]byte(filler.Batch), uint64(7))
	f.Add([]byte(filler.Batch), uint64(8))
	f.Fuzz(func(t *testing.T, raw []byte, topic uint64) {
		b, _, err := kafkawire.ParseBatch(raw)
		if err != nil {
			return
		}
		it, err := Read(topic, b)
		if err == nil && (b.ProducerID() != ProducerID(topic) || it.Count < 1 || it.End() <= it.Base || it.After().Next.Sequence < 0) {
			t.Errorf("%+v of producer %d is taken", it.Header, b.ProducerID())
		}
	})
}
