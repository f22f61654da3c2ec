package maxprocs

import (
	"runtime"
	"testing"
	"time"
)

func TestStarvationBeginsAtOnceAndEndsSlowly(t *testing.T) {
	var ran, waited time.Duration
	goroutines := leastGoroutines - 1
	s := &starvation{read: func() (time.Duration, time.Duration) { return ran, waited }, goroutines: func() int { return goroutines }}
	reading := func(cores float64, waitsPerRun time.Duration) (isStarved bool) {
		ran += time.Millisecond
		waited += waitsPerRun * time.Millisecond
		for range looksPerReading {
			isStarved = s.look(cores)
		}
		return isStarved
	}

	if reading(0.1, starvedFrom) {
		t.Fatal("a small process counts as starved")
	}
	goroutines++
	if reading(0.1, starvedFrom-1) {
		t.Fatal("a process that waits only for its own threads counts as starved")
	}
	if !reading(0.1, starvedFrom) {
		t.Fatal("it does not count as starved")
	}
	for n := 1; n <= starvedReadings; n++ {
		if got := reading(0.1, starvedFrom-1); got != (n < starvedReadings) {
			t.Fatalf("after %d readings with a shorter wait: %t", n, got)
		}
	}
}

func TestIdleProcessIsReadRarely(t *testing.T) {
	readings := 0
	s := &starvation{read: func() (time.Duration, time.Duration) {
		readings++
		return 0, 0
	}, goroutines: runtime.NumGoroutine}
	for range 2 * looksPerIdleReading {
		s.look(idleCores / 2)
	}
	if readings != 2 {
		t.Errorf("%d readings, want 2", readings)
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
