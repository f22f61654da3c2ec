// Package liveheap measures the heap that a value keeps alive. A test that uses it must not run in parallel with others.
package liveheap

import "runtime"

// Of returns by how many bytes the live heap has grown while the result of build is alive.
func Of(build func() any) int64 {
	before := Now()
	value := build()
	after := Now()
	runtime.KeepAlive(value)
	return after - before
}

// Now returns the bytes of all reachable objects. It collects twice, because a sync.Pool keeps its objects for one more cycle.
func Now() int64 {
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
