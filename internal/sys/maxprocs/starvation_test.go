package maxprocs

import (
	"runtime"
	"testing"
	"time"
)

func TestStarvationBeginsAtOnceAndEndsSlowly(t *testing.T) {
	var ran, waited time.Duration
	s := &starvation{read: func() (time.Duration, time.Duration) { return ran, waited }}
	reading := func(cores float64, waitsPerRun time.Duration) (isStarved bool) {
		ran += time.Millisecond
		waited += waitsPerRun * time.Millisecond
		for range looksPerReading {
			isStarved = s.look(cores)
		}
		return isStarved
	}

	if reading(0.1, starvedFrom-1) || reading(idleCores/2, starvedFrom) {
		t.Fatal("a process that waits little, or is idle, counts as starved")
	}
	if !reading(0.1, starvedFrom) {
		t.Fatal("it does not count as starved")
	}
	for range 2 * fedReadings {
		if !reading(0.1, starvedUntil) {
			t.Fatal("starvation has ended between the two limits")
		}
	}
	for n := 1; n <= fedReadings; n++ {
		if got := reading(0.1, 0); got != (n < fedReadings) {
			t.Fatalf("after %d readings without a wait: %t", n, got)
		}
	}
}

func TestThreadTimesGrowWithWork(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("cannot run: only Linux reports the times of threads")
	}
	before, _ := threadTimes()
	for began := time.Now(); time.Since(began) < time.Minute; {
		if ran, _ := threadTimes(); ran > before {
			return
		}
	}
	t.Error("a busy loop uses no CPU")
}
