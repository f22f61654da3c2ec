package maxprocs

import (
	"os"
	"time"

	"github.com/prometheus/procfs"
)

const (
	// starvedThreads is GOMAXPROCS while the process is starved, unless the default is higher.
	starvedThreads = 6
	// starvedGCPercent is GOGC then.
	starvedGCPercent = 400

	// The process is starved if its threads wait for a core starvedFrom times as long as they run. Its own starvedThreads cannot cause
	// that, even on one core. It stays so for starvedReadings readings.
	starvedFrom     = starvedThreads
	starvedReadings = 20

	// leastGoroutines is the size from which a process needs help. Each partition has a goroutine. A smaller process has short
	// collections and no bursts, so more threads would only raise its latency, and fewer collections its memory.
	leastGoroutines = 1000

	// A reading costs a file for each thread, so it is taken only at some looks, and at fewer in an idle process.
	looksPerReading     = 5
	looksPerIdleReading = 50
	idleCores           = 0.03
)

// starvation finds out whether other programs keep the process from the cores.
type starvation struct {
	read       func() (ran, waited time.Duration)
	goroutines func() int

	looks       int           // since the last reading
	wasBusy     bool          // at one of them
	ran, waited time.Duration // at the last reading
	looksLeft   int           // until the process is no longer starved
}

// look is called at each look, with the cores that the process has used since the last.
func (s *starvation) look(cores float64) (isStarved bool) {
	s.looks++
	s.wasBusy = s.wasBusy || cores >= idleCores
	s.looksLeft = max(s.looksLeft-1, 0)
	if s.wasBusy && s.looks >= looksPerReading || s.looks >= looksPerIdleReading {
		s.takeReading()
	}
	return s.looksLeft > 0
}

func (s *starvation) takeReading() {
	ran, waited := s.read()
	if s.goroutines() >= leastGoroutines && ran > s.ran && waited-s.waited >= starvedFrom*(ran-s.ran) {
		s.looksLeft = starvedReadings * looksPerReading
	}
	s.ran = ran
	s.waited = waited
	s.looks = 0
	s.wasBusy = false
}

// threadTimes returns how long the threads of the process have run, and how long they have waited for a core. Both are zero on
// other systems than Linux.
func threadTimes() (ran, waited time.Duration) {
	threads, _ := procfs.AllThreads(os.Getpid())
	for _, thread := range threads {
		stat, _ := thread.Schedstat() // zero if the thread has ended
		ran += time.Duration(stat.RunningNanoseconds)
		waited += time.Duration(stat.WaitingNanoseconds)
	}
	return ran, waited
}
