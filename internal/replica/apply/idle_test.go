//go:build !race

// The race detector makes every frame larger: make test runs this without it.

package apply

import (
	"runtime"
	"testing"
)

// TestIdleLaneStack measures the stacks of waiting lanes after the garbage collector shrank
// them. Each partition has one. It takes 8 KiB if a quarter of it is used.
func TestIdleLaneStack(t *testing.T) {
	const lanes = 300
	w := newWorld(t, 1, nil)
	before := stacks()
	partitions := make([]int32, lanes)
	for i := range partitions {
		partitions[i] = int32(i)
	}
	w.open(1, 1, "a", partitions...)
	w.settled()
	if per := (stacks() - before) / lanes; per > 6<<10 {
		t.Errorf("%d bytes of stack for a lane that waits", per)
	}
}

// stacks returns the size of all goroutines' stacks, after they shrank.
func stacks() int64 {
	for range 5 { // each halves the stacks that are too large
		runtime.GC()
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.StackInuse)
}
