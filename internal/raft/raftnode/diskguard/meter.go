package diskguard

import (
	"slices"
	"sync"
	"time"
)

const (
	// keptSamples is small, so that the median reflects a change in the disk's speed within five writes.
	keptSamples = 9
	// staleAfter is how long the samples remain valid after the last write.
	staleAfter = 30 * time.Second
)

// BoltSyncs is the number of syncs in a transaction of BoltDB.
const BoltSyncs = 2

// Pace says how fast a disk is.
type Pace struct {
	// Usual is the median time of a sync in the recent writes, 0 if there was none lately.
	Usual time.Duration
	// Waiting is the age of the oldest write that has not ended, 0 if there is none.
	Waiting time.Duration
}

// Meter times the writes that producers and elections wait for, in all Raft groups of a node. Any goroutine may use it. A nil
// Meter measures nothing.
type Meter struct {
	mu         sync.Mutex  // guards what follows
	inProgress []time.Time // when each began, the oldest first
	samples    []time.Duration
	sampledAt  time.Time // when the newest sample ended
}

// Time runs and measures a write that consists of the given number of syncs.
func (m *Meter) Time(syncs int, write func() error) error {
	if m == nil {
		return write()
	}

	began := m.begin()
	defer m.end(began, syncs)
	return write()
}

func (m *Meter) begin() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()

	now := time.Now()
	m.inProgress = append(m.inProgress, now)
	return now
}

func (m *Meter) end(began time.Time, syncs int) {
	m.mu.Lock()
	defer m.mu.Unlock()

	i := slices.Index(m.inProgress, began)
	m.inProgress = slices.Delete(m.inProgress, i, i+1)

	// One stall holds up a write of every group, and must count once.
	if began.Before(m.sampledAt) {
		return
	}
	if len(m.samples) == keptSamples {
		m.samples = slices.Delete(m.samples, 0, 1)
	}
	m.sampledAt = time.Now()
	m.samples = append(m.samples, m.sampledAt.Sub(began)/time.Duration(syncs))
}

// Pace returns the pace as of now.
func (m *Meter) Pace() (p Pace) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if len(m.inProgress) > 0 {
		p.Waiting = time.Since(m.inProgress[0])
	}
	if time.Since(m.sampledAt) < staleAfter || p.Waiting > 0 {
		p.Usual = m.median()
	}
	return p
}

// LastKnown returns the median sync time, even if the samples are stale.
func (m *Meter) LastKnown() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.median()
}

func (m *Meter) median() time.Duration {
	if len(m.samples) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(m.samples))[(len(m.samples)-1)/2]
}
