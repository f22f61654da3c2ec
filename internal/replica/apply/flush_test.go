package apply

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/replica/throttle"
)

// gatedFlush is a flush that a test begins and ends.
type gatedFlush struct {
	began chan struct{}
	end   chan error
}

func newGatedFlush() *gatedFlush {
	return &gatedFlush{began: make(chan struct{}, 100), end: make(chan error, 100)}
}

func (g *gatedFlush) sync([]string) error {
	g.began <- struct{}{}
	return <-g.end
}

func flushingWorld(t *testing.T) (*world, *gatedFlush) {
	g := newGatedFlush()
	w := &world{}
	w.edit = func(a *wired) {
		quickly(a)
		a.flusher.sync = g.sync
	}
	w.setUp(t, 1, func(c *Config) {
		trusting(c)
		c.LogDirs = []string{"/where/the/broker/writes"}
	})
	return w, g
}

// A flush covers what the broker had when the flush began, not later batches.
func TestFlushCoversWhatWasAppliedBefore(t *testing.T) {
	t.Parallel()
	w, g := flushingWorld(t)
	w.open(1, 1, "a", 0)
	w.send(tpA, 1)
	w.settled()
	<-g.began
	for len(g.began) > 0 || w.heads[1].Index != w.applier.Status(1).CheckpointIndex { // up to here
		g.end <- nil
		w.await("it is trusted, or flushed again", func() bool {
			return len(g.began) > 0 || w.applier.Status(1).CheckpointIndex == w.heads[1].Index
		})
		if len(g.began) > 0 {
			<-g.began
		}
	}
	w.send(tpA, 1)
	first := w.heads[1].Index
	w.settled()
	<-g.began
	w.send(tpA, 1) // during the flush
	second := w.heads[1].Index
	w.settled()
	w.await("the second is applied", func() bool {
		f := w.applier.feeders[1]
		f.checkpoints.pendingMu.Lock()
		defer f.checkpoints.pendingMu.Unlock()
		n := len(f.checkpoints.pending)
		return n > 0 && f.checkpoints.pending[n-1].index == second && !f.checkpoints.pending[n-1].applied.IsZero()
	})
	if got := w.applier.Status(1).CheckpointIndex; got >= first {
		t.Fatalf("entry %d is trusted before a flush has ended: the base is at %d", first, got)
	}
	g.end <- nil
	<-g.began // the next one began, so the first was handled
	if got := w.applier.Status(1); got.CheckpointIndex != first || got.DurableIndex != first {
		t.Fatalf("after a flush that began between entries %d and %d, the base is at %d and trusted %d", first, second, got.CheckpointIndex, got.DurableIndex)
	}
	g.end <- nil
	w.based(1)
	if m := w.applier.Metrics(); m.Flushes < 2 || m.FlushErrors != 0 {
		t.Errorf("flushes: %+v", m)
	}
}

// A failed flush proves nothing: batches are durable by age, from then on.
func TestFlushFails(t *testing.T) {
	t.Parallel()
	w, g := flushingWorld(t)
	w.stop()
	w.cfg.TrustAfter = 300 * time.Millisecond
	w.start()
	w.open(1, 1, "a", 0)
	w.send(tpA, 1)
	<-g.began
	failed := time.Now()
	g.end <- errors.New("no such directory")
	w.settled()
	w.based(1)
	if d := time.Since(failed); d < w.cfg.TrustAfter {
		t.Errorf("trusted %s after a failed flush", d)
	}
	if m := w.applier.Metrics(); m.FlushErrors != 1 {
		t.Errorf("flush errors: %+v", m)
	}
}

// The metric shows a failed flush until one succeeds.
func TestFailedFlushShowsUntilOneSucceeds(t *testing.T) {
	t.Parallel()
	a := wire(Config{Logger: hclog.NewNullLogger()})
	for i, err := range []error{nil, errors.New("no such directory"), nil, errors.New("no such directory"), errors.New("none again")} {
		a.flusher.flushed(err)
		if m := a.Metrics(); m.Unflushed != (err != nil) {
			t.Errorf("after flush %d, which ended with %v: %+v", i, err, m)
		}
	}
}

// No checkpoint waits here, and the gap between flushes is long.
func TestWhatIsHealedBesideClientsIsFlushedAtOnce(t *testing.T) {
	t.Parallel()
	for _, clients := range []bool{true, false} {
		g, w := newGatedFlush(), &world{}
		w.edit = func(a *wired) { a.flusher.sync, a.flusher.gap = g.sync, time.Hour }
		w.setUp(t, 1, func(c *Config) {
			if c.LogDirs = []string{"/where/the/broker/writes"}; clients {
				c.Refills = throttle.New().Writes
			}
		})
		for range 2 {
			w.applier.flusher.noteRefilled(refillFlushBytes)
			if clients {
				w.await("a flush", func() bool { return len(g.began) > 0 })
				g.end <- nil
				<-g.began
			}
		}
		if w.applier.flusher.refilled.Load() != 0 {
			t.Errorf("with clients (%t), bytes still wait for a flush", clients)
		}
	}
}
