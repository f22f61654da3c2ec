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

	// The process is starved once its threads wait for a core starvedFrom times as long as they run. That ends after fedReadings
	// readings in a row below starvedUntil.
	starvedFrom  = 6
	starvedUntil = 3
	fedReadings  = 10

	// A reading costs a file for each thread, so it is taken at every fifth look, and not in an idle process.
	looksPerReading = 5
	idleCores       = 0.03
)

// starvation finds out whether other programs keep the process from the cores.
type starvation struct {
	read func() (ran, waited time.Duration)

	looks       int
	cores       float64       // the sum over those looks
	ran, waited time.Duration // at the last reading
	left        int           // the readings until the process is no longer starved
}

// look is called at each look, with the cores that the process has used since the last.
func (s *starvation) look(cores float64) (isStarved bool) {
	s.looks++
	s.cores += cores
	if s.looks < looksPerReading {
		return s.left > 0
	}
	isIdle := s.cores < idleCores*looksPerReading
	s.looks, s.cores = 0, 0

	limit := time.Duration(starvedFrom)
	if s.left > 0 {
		limit = starvedUntil
	}
	s.left = max(s.left-1, 0)
	if isIdle {
		return s.left > 0
	}

	ran, waited := s.read()
	if ran > s.ran && waited-s.waited >= limit*(ran-s.ran) {
		s.left = fedReadings
	}
	s.ran, s.waited = ran, waited
	return s.left > 0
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
