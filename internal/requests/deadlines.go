package requests

import (
	"sync"
	"time"
)

// deadlineStep is the granularity of produce timeouts. Batches whose deadlines fall in the same step share a timer.
const deadlineStep = 10 * time.Millisecond

// deadlines times out produced batches that have no response yet. Safe for concurrent use.
type deadlines struct {
	origin time.Time

	mu    sync.Mutex
	steps map[int64]*step // non-empty steps, by their number since origin
}

// step holds the batches whose deadlines are in one deadlineStep.
type step struct {
	number  int64
	timer   *time.Timer
	appends []*pendingAppend // an element is nil once its batch has a response
	open    int
}

func newDeadlines() *deadlines { return &deadlines{origin: time.Now(), steps: make(map[int64]*step)} }

// add schedules the batch's timeout; remove cancels it.
func (d *deadlines) add(a *pendingAppend, deadline time.Time) {
	number := int64(deadline.Sub(d.origin)/deadlineStep) + 1
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.steps[number]
	if s == nil {
		s = d.newStep(number)
	}
	a.step = s
	a.place = len(s.appends)
	s.appends = append(s.appends, a)
	s.open++
}

// pending returns the batches that have no response yet.
func (d *deadlines) pending() (all []*pendingAppend) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.steps {
		for _, a := range s.appends {
			if a != nil {
				all = append(all, a)
			}
		}
	}
	return all
}

func (d *deadlines) empty() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.steps) == 0
}

func (d *deadlines) newStep(number int64) *step {
	s := &step{number: number}
	s.timer = time.AfterFunc(time.Until(d.origin.Add(time.Duration(number)*deadlineStep)), func() { d.expire(s) })
	d.steps[number] = s
	return s
}

// remove is called once for each batch.
func (d *deadlines) remove(a *pendingAppend) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := a.step
	if d.steps[s.number] != s { // it has expired
		return
	}
	s.appends[a.place] = nil
	s.open--
	if s.open == 0 {
		s.timer.Stop()
		delete(d.steps, s.number)
	}
}

func (d *deadlines) expire(s *step) {
	d.mu.Lock()
	if d.steps[s.number] == s {
		delete(d.steps, s.number)
	}
	due := s.appends
	s.appends = nil
	d.mu.Unlock()
	for _, a := range due {
		if a != nil {
			a.expired()
		}
	}
}
