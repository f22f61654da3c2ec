package raftnode

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/testkit/failpoint"
)

// guard watches every write to a group's stores. After a failed write nothing more is written,
// because the data on disk may be damaged. A write that takes longer than limit would stop the
// group without an election, because Raft still sends heartbeats. In both cases guard calls
// fatal, once.
type guard struct {
	limit time.Duration
	fatal func(error)
	err   atomic.Pointer[error]
}

func (g *guard) write(what string, f func() error) error {
	if err := g.err.Load(); err != nil {
		return *err
	}
	done := g.watch(what)
	err := f()
	done()
	if err != nil {
		err = fmt.Errorf("%s: %w; %s", what, err, advice(err))
		g.latch(err)
	}
	return err
}

// limitSteps is the number of steps in which watch measures a write.
const limitSteps = 10

// watch calls latch if done is not called within limit. It measures the time in steps that
// start one after the other. If the process is suspended, for example by SIGSTOP, that costs
// one step, and the disk is not blamed for the rest.
func (g *guard) watch(what string) (done func()) {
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
		hangs := !w.over && w.steps == limitSteps
		if !w.over && !hangs {
			w.timer.Reset(g.limit / limitSteps)
		}
		w.Unlock()
		if hangs {
			g.latch(fmt.Errorf("%s takes longer than %s: the disk hangs; %s", what, g.limit, adviceDisk))
		}
	})
	return func() {
		w.Lock()
		defer w.Unlock()
		w.over = true
		w.timer.Stop()
	}
}

func (g *guard) latch(err error) {
	if g.err.CompareAndSwap(nil, &err) {
		g.fatal(err)
	}
}

func (g *guard) failed() bool { return g.err.Load() != nil }

// What an operator does next.
const (
	adviceDisk = "check the disk, then start the node again; if what was written is lost, empty data_dir and the broker, and run `lockstep members replace NODE`"
	adviceFull = "free disk space, then start the node again"
	adviceLost = "voting with this data_dir could lose acknowledged records: restore data_dir as it was, or empty it and the broker, and run `lockstep members replace NODE`"
)

func advice(err error) string {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return adviceFull
	}
	return adviceDisk
}

// guardedStable is a StableStore behind the guard.
type guardedStable struct {
	raft.StableStore
	guard *guard
}

func (s *guardedStable) Set(k, v []byte) error {
	return s.guard.write("write term or vote", func() error { return s.StableStore.Set(k, v) })
}

// SetUint64 ends the calling goroutine if the write fails. If it returned the error, Raft would
// panic in setCurrentTerm, and the process would end before the node reports the cause and
// closes its connections.
func (s *guardedStable) SetUint64(k []byte, v uint64) error {
	failpoint.Hit(failpoint.VoteBefore)
	err := s.guard.write("write term or vote", func() error { return s.StableStore.SetUint64(k, v) })
	failpoint.Hit(failpoint.VoteAfter)
	if err != nil {
		runtime.Goexit()
	}
	return nil
}
