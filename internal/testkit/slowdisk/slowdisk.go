// Package slowdisk is the time that a disk takes, for tests in simulated time. It stores nothing.
package slowdisk

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"lockstep/internal/sys/watch"
)

// state is replaced at each change, which wakes the writes that wait.
type state struct {
	sync     time.Duration
	stalls   int // that overlap
	released bool
}

// Disk syncs at once until it is told otherwise. Any goroutine may call its methods.
type Disk struct {
	state watch.Value[state]

	mu  sync.Mutex // guards rnd, and orders the changes of state
	rnd *rand.Rand
}

// New returns a disk whose variations a seed decides.
func New(seed uint64, machine int32) *Disk {
	return &Disk{rnd: rand.New(rand.NewPCG(seed, uint64(300+machine)))}
}

// DrawSyncs returns a sync time of up to a second for each machine. In half of the draws all are alike, as on shared storage.
func DrawSyncs(rnd *rand.Rand, machines int) []time.Duration {
	milliseconds := []time.Duration{0, 10, 50, 100, 150, 300, 600, 1000}
	alike := rnd.IntN(2) == 0

	syncs := make([]time.Duration, machines)
	for i := range syncs {
		syncs[i] = milliseconds[rnd.IntN(len(milliseconds))] * time.Millisecond
		if alike {
			syncs[i] = syncs[0]
		}
	}
	return syncs
}

func (d *Disk) change(edit func(*state)) {
	d.mu.Lock()
	defer d.mu.Unlock()

	s := d.state.Get()
	edit(&s)
	d.state.Set(s)
}

// SetSync sets how long a sync takes at most. Each takes up to a fifth less.
func (d *Disk) SetSync(longest time.Duration) { d.change(func(s *state) { s.sync = longest }) }

// Sync returns what SetSync has set.
func (d *Disk) Sync() time.Duration { return d.state.Get().sync }

// Stall lets no write end until resume is called.
func (d *Disk) Stall() (resume func()) {
	d.change(func(s *state) { s.stalls++ })
	return func() { d.change(func(s *state) { s.stalls-- }) }
}

// Release lets no write wait until restore is called. A process that ends needs that: it waits for its writes under a mutex,
// which would stop the simulated clock.
func (d *Disk) Release() (restore func()) {
	d.change(func(s *state) { s.released = true })
	return func() { d.change(func(s *state) { s.released = false }) }
}

// Hold stalls only the write that calls it, until the context ends.
func (d *Disk) Hold(ctx context.Context) {
	for s, changed := d.state.Changed(); !s.released; s, changed = d.state.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// Wait takes the time of a write with that many syncs.
func (d *Disk) Wait(syncs int) {
	d.mu.Lock()
	end := time.Now().Add(time.Duration(float64(syncs) * float64(d.Sync()) * (1 - d.rnd.Float64()/5)))
	d.mu.Unlock()

	for {
		s, changed := d.state.Changed()
		left := time.Until(end)
		switch {
		case s.released, s.stalls == 0 && left <= 0:
			return
		case s.stalls > 0:
			<-changed
		default:
			select {
			case <-changed:
			case <-time.After(left):
			}
		}
	}
}
