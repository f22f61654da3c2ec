package broker

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
)

// backlog plays lanes that each send one producer's steps, one at a time, from different starts up to
// the same end. The broker responds to the oldest request, and the writer takes more before the lanes
// have heard of it. It returns the number of each lane's last request.
func backlog(t *testing.T, next []int, end int) (last []int) {
	t.Helper()
	s, last := stillSession(t), make([]int, len(next))
	queue := func(lane int32) {
		step := next[lane]
		a := inTransaction(lane, 1, int16(step/2*8))
		if step%2 == 1 {
			a = markerFor(lane, 1, int16(step/2*8))
		}
		if a.Step, next[lane] = step, step+1; step < end {
			s.Append(a, nil)
		}
	}
	write := func() {
		for len(s.inflight) < s.cfg.MaxInFlightRequests {
			r, again := s.take(false)
			if r == nil && (again == 0 || len(s.inflight) > 0 || len(s.order) == 0 || !watch.Pause(t.Context(), again/2+1)) {
				return
			}
		}
	}
	for lane := range next {
		queue(int32(lane))
	}
	write()
	for ; len(s.inflight) > 0; write() {
		r := s.inflight[0]
		s.inflight, s.inflightBytes = s.inflight[1:], s.inflightBytes-r.bytes
		s.lagging.noteResponse(r, time.Now())
		s.take(false)
		for _, p := range r.batch {
			last[p.tp.partition] = int(r.corr)
			queue(p.tp.partition)
		}
	}
	if len(s.order) > 0 {
		t.Errorf("%d partitions wait for ever", len(s.order))
	}
	return last
}

func TestLanesWithABacklogFallInStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const end = 1000
		last := backlog(t, []int{0, 7, 14, 21, 28, 35, 42, 49, 56, 63, 70, 77, 84}, end)
		if requests := slices.Max(last); requests > 3*end {
			t.Errorf("%d requests for %d steps of 13 lanes", requests, end)
		}
	})
}

func TestALaggingLaneDoesNotStopTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const end = 1000
		if last := backlog(t, []int{0, end - 4}, end); last[1] > 4*(2*patience+2) || last[0] < end {
			t.Errorf("the lagging lane ended with request %d, and the other lane's four items with %d", last[0], last[1])
		}
	})
}
