package floor

import (
	"context"
	"maps"
	"math"
	"testing"
)

type memory map[string][]byte

func (m memory) Get(key string) []byte { return m[key] }

func (m memory) Set(key string, value []byte) error {
	m[key] = value
	return nil
}

type marks = map[int32]uint64

func open(t *testing.T, store memory, witness bool) *Keeper {
	t.Helper()
	k := new(Keeper)
	if err := k.Open(store, witness, 10); err != nil {
		t.Fatal(err)
	}
	return k
}

// stop saves the floor, as the end of a node does.
func stop(k *Keeper) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	k.Run(ctx)
}

func TestFloorFollowsTheNews(t *testing.T) {
	store := memory{}
	k := open(t, store, false)
	for _, step := range []struct {
		what string
		news Update
		want marks
	}{
		{"no witness", Update{Current: true, Checkpoints: marks{1: 50}}, nil},
		{"node 2 is not heard of", Update{Awaited: []int32{1, 2}, Checkpoints: marks{1: 50, 3: 70}}, marks{1: 50, 2: 0}},
		{"it is", Update{Awaited: []int32{1, 2}, Checkpoints: marks{2: 40}}, marks{1: 50, 2: 40}},
		{"it restarted from an older checkpoint", Update{Awaited: []int32{1, 2}, Current: true, Checkpoints: marks{1: 90, 2: 30}}, marks{1: 90, 2: 40}},
		{"an old catalog has an excuse", Update{Awaited: []int32{1}}, marks{1: 90, 2: 40}},
		{"an old catalog has no witness", Update{}, marks{1: 90, 2: 40}},
		{"node 2 is excused", Update{Awaited: []int32{1}, Current: true}, marks{1: 90}},
		{"its excuse ends", Update{Awaited: []int32{1, 2}, Checkpoints: marks{2: 80}}, marks{1: 90, 2: 80}},
		{"the witness is gone", Update{Current: true, Limit: 5}, nil},
	} {
		k.Note(step.news)
		if k.Note(step.news) {
			t.Errorf("%s: the same news change the floor again", step.what)
		}
		stop(k)
		k = open(t, store, false)
		if got := k.Get(); (got == nil) != (step.want == nil) || got != nil && !maps.Equal(got.Checkpoints, step.want) {
			t.Fatalf("%s: after a restart the floor is %+v, want %v", step.what, got, step.want)
		}
	}
}

func TestLimits(t *testing.T) {
	var none Keeper
	if none.TrimLimit() < math.MaxUint64-1 || none.Limit(100) != 100 {
		t.Errorf("without a floor the log is trimmed up to %d, and holds %d", none.TrimLimit(), none.Limit(100))
	}
	k := open(t, memory{}, true)
	if k.Get() == nil || k.TrimLimit() != 0 {
		t.Errorf("a witness that knows nothing trims up to %d", k.TrimLimit())
	}
	k.Note(Update{Awaited: []int32{1, 2}, Checkpoints: marks{1: 50, 2: 40}, Limit: 70})
	if k.Index() != 40 || k.TrimLimit() != 29 {
		t.Errorf("the floor is %d, and the log is trimmed up to %d", k.Index(), k.TrimLimit())
	}
	if k.Limit(100) != 70 || k.Limit(60) != 60 {
		t.Errorf("the limits are %d and %d, not the smallest", k.Limit(100), k.Limit(60))
	}
}

func TestTermOfASnapshot(t *testing.T) {
	store := memory{}
	if err := open(t, store, false).NoteInstalled(7, 3); err != nil {
		t.Fatal(err)
	}
	if _, ok := open(t, store, false).TermOf(7); ok {
		t.Error("a cluster without a witness has the term")
	}
	k := open(t, store, true)
	if term, ok := k.TermOf(7); !ok || term != 3 {
		t.Errorf("the term is %d, %t", term, ok)
	}
	if err := k.NoteInstalled(1, 1); err != nil {
		t.Fatal(err)
	}
	for _, index := range []uint64{0, 1, 7} {
		if _, ok := k.TermOf(index); ok {
			t.Errorf("entry %d has a term", index)
		}
	}
}

func FuzzOpen(f *testing.F) {
	f.Add([]byte(`{"1":5,"2":0}`), []byte(`{"index":7,"term":3}`))
	f.Add([]byte(`null`), []byte(`[`))
	f.Fuzz(func(t *testing.T, checkpoints, base []byte) {
		var k Keeper
		if k.Open(memory{checkpointsKey: checkpoints, baseKey: base}, true, 0) == nil && k.TrimLimit() >= max(k.Index(), 1) {
			t.Errorf("the floor is %d, and the log is trimmed up to %d", k.Index(), k.TrimLimit())
		}
	})
}
