package walstore

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

const benchSegment = 32 << 20

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// measure reports the CPU time of calls that handle size bytes each.
func measure(b *testing.B, size int, call func(i int)) {
	b.SetBytes(int64(size))
	b.ReportAllocs()
	b.ResetTimer()
	before := cpuTime(b)
	for i := range b.N {
		call(i)
	}
	b.StopTimer()
	used := cpuTime(b) - before
	b.ReportMetric(used.Seconds()*(1<<30)/float64(b.N*size), "cpu-s/GiB")
	b.ReportMetric(float64(used.Microseconds())/float64(b.N), "cpu-µs/op")
}

// bothLogs runs a benchmark with this package's segments and with raft-wal's own.
func bothLogs(b *testing.B, run func(b *testing.B, l store, size int)) {
	// The collector runs as often as beside the caches of a node's logs.
	heap := make([]byte, 96<<20)
	for _, size := range []int{300, 256 << 10, 1 << 20} {
		for _, whose := range []string{"library", "ours"} {
			b.Run(fmt.Sprint(size, "/", whose), func(b *testing.B) {
				var l store
				if whose == "ours" {
					l = openOurs(b, b.TempDir(), benchSegment, nil)
				} else {
					l = openLibrary(b, b.TempDir(), benchSegment)
				}
				defer l.Close()
				run(b, l, size)
			})
		}
	}
	heap[0]++
}

func BenchmarkStoreLogs(b *testing.B) {
	bothLogs(b, func(b *testing.B, l store, size int) {
		data := new(entries).add(size)[0].Data
		measure(b, size, func(i int) { must(b, l.StoreLog(&raft.Log{Index: uint64(i + 1), Data: data})) })
	})
}

// BenchmarkGetLog reads each entry once, as a follower that lags does. Ours come from the disk, the
// library's from the page cache.
func BenchmarkGetLog(b *testing.B) {
	bothLogs(b, func(b *testing.B, l store, size int) {
		data := new(entries).add(size)[0].Data
		var batch []*raft.Log
		for i := range b.N {
			if batch = append(batch, &raft.Log{Index: uint64(i + 1), Data: data}); len(batch)*size >= 1<<20 || i == b.N-1 {
				must(b, l.StoreLogs(batch))
				batch = nil
			}
		}
		measure(b, size, func(i int) { must(b, l.GetLog(uint64(i+1), new(raft.Log))) })
	})
}
