//go:build e2e

package harness

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Latencies are the times of the records of the measured span.
type Latencies struct {
	mu sync.Mutex
	ds []float64
}

func (l *Latencies) Add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ds = append(l.ds, d.Seconds()*1000)
}

// Reset forgets the times so far.
func (l *Latencies) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ds = nil
}

func (l *Latencies) Count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.ds)
}

func (l *Latencies) At(q float64) float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.ds) == 0 {
		return 0
	}
	slices.Sort(l.ds)
	return l.ds[min(int(q*float64(len(l.ds))), len(l.ds)-1)]
}

// ResidentBytes is VmRSS of a process, 0 if it is gone.
func ResidentBytes(pid int) int64 {
	return int64(procField(pid, "status", "VmRSS:")) << 10
}

// PeakResidentBytes is the highest VmRSS that a process has had, 0 if it is gone.
func PeakResidentBytes(pid int) int64 {
	return int64(procField(pid, "status", "VmHWM:")) << 10
}

func Median(d []time.Duration) time.Duration {
	s := slices.Sorted(slices.Values(d))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

func Ms(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

func BoolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Pause returns false if ctx ends first.
func Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
