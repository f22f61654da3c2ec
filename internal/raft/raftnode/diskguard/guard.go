// Package diskguard wraps every write to the Raft stores. After a failed write the files may be damaged, so the guard allows no
// further write, and stops the node with advice for the operator. A slow write is a failure only if a time limit is set.
//
// The package also measures how long fsyncs take. The election timeout and the choice of a leader depend on that measurement.
package diskguard

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/advice"
)

// Guard watches every write to a group's stores. After a failed write nothing more is written, because the data on disk may be
// damaged. Guard then calls fatal, once. A slow write is not a failure unless the owner has set a limit.
type Guard struct {
	// Hold runs each write, and may delay it or its return. That time does not count towards the limit. A failure is reported to
	// fatal only when Hold returns it. Set it before the first write.
	Hold func(write func() error) error
	// Holding reports whether writes are being delayed on purpose, which also stops the clock of a write that has begun. It must
	// not block. Set it before the first write.
	Holding func() bool

	limit       time.Duration
	fatal       func(error)
	err         atomic.Pointer[error]
	fatalCalled atomic.Bool // fatal was called
}

// New returns a guard that fails if a write takes longer than limit. A limit of 0 means no limit.
func New(limit time.Duration, fatal func(error)) *Guard {
	return &Guard{Hold: func(write func() error) error { return write() }, Holding: func() bool { return false }, limit: limit, fatal: fatal}
}

// Write runs f, unless an earlier write has failed. what names the write in errors.
func (g *Guard) Write(what string, f func() error) error {
	err := g.Hold(func() error { return g.write(what, f) })
	if first := g.err.Load(); first != nil && errors.Is(err, *first) {
		g.Fail(err)
	}
	return err
}

func (g *Guard) write(what string, f func() error) error {
	if err := g.err.Load(); err != nil {
		return *err
	}
	done := g.watch(what)
	err := f()
	done()
	if err == nil {
		return nil
	}

	failure := fmt.Errorf("%s: %w; %s", what, err, adviceFor(err))
	g.err.CompareAndSwap(nil, &failure)
	return failure
}

// limitSteps is the number of steps in which watch measures a write.
const limitSteps = 10

// watch calls Fail if done is not called within limit. It counts consecutive short timers instead of using one long one, so
// that a suspension of the process (SIGSTOP) costs only one step and is not blamed on the disk.
func (g *Guard) watch(what string) (done func()) {
	if g.limit == 0 {
		return func() {}
	}

	w := &struct {
		sync.Mutex
		timer *time.Timer
		steps int
		over  bool
	}{}
	w.Lock()
	defer w.Unlock()
	w.timer = time.AfterFunc(g.limit/limitSteps, func() {
		w.Lock()
		w.steps++
		if g.Holding() {
			w.steps = 0
		}
		hangs := !w.over && w.steps == limitSteps
		if !w.over && !hangs {
			w.timer.Reset(g.limit / limitSteps)
		}
		w.Unlock()
		if hangs {
			g.Fail(fmt.Errorf("%s takes longer than %s: the disk hangs; %s", what, g.limit, AdviceDisk))
		}
	})
	return func() {
		w.Lock()
		defer w.Unlock()
		w.over = true
		w.timer.Stop()
	}
}

// Fail ends all writing. Only the first error counts.
func (g *Guard) Fail(err error) {
	g.err.CompareAndSwap(nil, &err)
	if g.fatalCalled.CompareAndSwap(false, true) {
		g.fatal(*g.err.Load())
	}
}

// Failed reports whether writing has ended.
func (g *Guard) Failed() bool { return g.err.Load() != nil }

// Advice for the operator, appended to errors.
const (
	AdviceDisk = "check the disk, then start the node again; if what was written is lost, " + advice.Replace
	AdviceFull = "free disk space, then start the node again"
	AdviceLost = "voting with this data_dir could lose acknowledged records: restore data_dir as it was. Otherwise " + advice.Replace
)

func adviceFor(err error) string {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return AdviceFull
	}
	return AdviceDisk
}

// Stable wraps the store of term and vote in the guard, and in a meter, which may be nil.
func (g *Guard) Stable(s raft.StableStore, m *Meter) raft.StableStore { return &guardedStable{s, g, m} }

type guardedStable struct {
	raft.StableStore
	guard *Guard
	meter *Meter
}

func (s *guardedStable) Set(k, v []byte) error {
	return s.write(func() error { return s.StableStore.Set(k, v) })
}

func (s *guardedStable) SetUint64(k []byte, v uint64) error {
	return s.write(func() error { return s.StableStore.SetUint64(k, v) })
}

func (s *guardedStable) write(f func() error) error {
	return s.guard.Write("write term or vote", func() error { return s.meter.Time(BoltSyncs, f) })
}
