package proposer

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
)

func TestWaitForTheCPU(t *testing.T) {
	const most, turn = 30 * time.Millisecond, pausePrice / 2
	for name, c := range map[string]struct {
		busy []int           // for each wait: how many turns others take
		want []time.Duration // of each wait
	}{
		"nobody wants it":        {[]int{0, 0}, []time.Duration{0, 0}},
		"too little for a pause": {[]int{1, 0}, []time.Duration{turn, 0}},
		"short waits add up":     {[]int{1, 1, 0}, []time.Duration{turn, turn + cpuPause, 0}},
		"a pause for two turns":  {[]int{4, 0}, []time.Duration{4*turn + 2*cpuPause, 0}},
		"few pauses in one wait": {[]int{8, 0, 0}, []time.Duration{8*turn + 3*cpuPause, cpuPause, 0}},
		"a burst is soon repaid": {[]int{1000, 0, 0, 0}, []time.Duration{most, 3 * cpuPause, 3 * cpuPause, 0}},
	} {
		synctest.Test(t, func(t *testing.T) {
			busy := 0
			cpu := cpuWait{yield: func() {
				busy--
				if busy >= 0 {
					watch.Pause(t.Context(), turn)
				}
			}}
			for i, want := range c.want {
				begin := time.Now()
				busy = c.busy[i]
				cpu.await(t.Context(), most)
				if time.Since(begin) != want {
					t.Errorf("%s: wait %d took %s, want %s", name, i+1, time.Since(begin), want)
				}
			}
		})
	}
}
