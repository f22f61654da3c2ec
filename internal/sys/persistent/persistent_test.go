package persistent

import (
	"maps"
	"math/rand/v2"
	"testing"
)

func TestEveryCopyKeepsItsEntries(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var copies []Map[int, int]
	var wanted []map[int]int
	var m Map[int, int]
	want := make(map[int]int)
	for step := range 2000 {
		if step%100 == 0 {
			copies = append(copies, m)
			wanted = append(wanted, maps.Clone(want))
		}
		key := random.IntN(300)
		if step%3 == 0 {
			m.Delete(key)
			delete(want, key)
		} else {
			m.Set(key, step)
			want[key] = step
		}
		if m.Get(key) != want[key] {
			t.Fatalf("step %d: key %d has %d, want %d", step, key, m.Get(key), want[key])
		}
	}
	for i, c := range copies {
		if got := maps.Collect(c.All()); !maps.Equal(got, wanted[i]) || c.Len() != len(wanted[i]) {
			t.Errorf("copy %d has %d entries: %v, want %v", i, c.Len(), got, wanted[i])
		}
	}
}
