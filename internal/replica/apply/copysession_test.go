package apply

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"lockstep/internal/broker"
	"lockstep/internal/replica/throttle"
)

// countingSession counts the batches that it gets.
type countingSession struct {
	Session
	batches *atomic.Int32
}

func (s countingSession) Append(a broker.Append, done func(broker.Result)) {
	s.batches.Add(1)
	s.Session.Append(a, done)
}

// copyAside wipes the broker, and has both partitions copied over sessions of their own.
func copyAside(t *testing.T, records int32, connecting func(*world)) (batches *[CopySessions]atomic.Int32) {
	w, _ := newCopyingWorld(t)
	w.open(1, 1, "a", 0, 1)
	for range 10 {
		w.commit(1, w.appendCmd(tpA, records, 100), w.appendCmd(tpB, records, 100))
	}
	w.settled()
	w.based(1)
	w.stop()
	w.broker.stop()
	w.broker.wipe()
	w.broker.start()
	batches = new([CopySessions]atomic.Int32)
	var own [CopySessions]*local
	for i := range own {
		own[i] = newLocal(t, w.broker.addr)
	}
	w.cfg.CopySession = func(ctx context.Context, n int) (Session, error) {
		connecting(w)
		s, err := own[n].appender.Session(ctx)
		return countingSession{s, &batches[n]}, err
	}
	w.start()
	w.send(tpA, 3)
	w.send(tpB, 3)
	w.settled()
	w.paths(map[Path]uint64{PathQuarantine: 0})
	return batches
}

func TestCopiesHaveTheirOwnSessions(t *testing.T) {
	for records, want := range map[int32][CopySessions]int32{1: {20}, 200: {0, 10, 10}} {
		batches := copyAside(t, records, func(*world) {})
		for n := range batches {
			if got := batches[n].Load(); got != want[n] {
				t.Errorf("batches of %d records: session %d got %d, want %d", records, n, got, want[n])
			}
		}
	}
}

// The session of a copy may reach a broker whose log is not what the lane read on connecting.
func TestCopySessionReadsTheLogEndAgain(t *testing.T) {
	var connects atomic.Int32
	batches := copyAside(t, 1, func(w *world) {
		if connects.Add(1) == 1 {
			w.mu.Lock()
			a, b := w.want[tpA][0].WireBytes(1), w.want[tpB][0].WireBytes(1)
			w.mu.Unlock()
			w.local.rawAppend(t, "a", 0, a)
			w.local.rawAppend(t, "a", 1, b)
		}
	})
	if got := batches[0].Load(); got >= 20 {
		t.Errorf("%d batches were sent, and the broker had some of the 20", got)
	}
}

func TestFollowersRefillFromTheLogIsThrottled(t *testing.T) {
	for _, follows := range []bool{true, false} {
		th := throttle.New()
		w := newWorld(t, 1, func(c *Config) { c.Refills = th.Writes })
		w.open(1, 1, "a", 0)
		w.send(tpA, 9)
		w.commit(1, w.appendCmd(tpA, 1, 300<<10)) // enough for a turn
		w.settled()
		if err := th.Writes.Take(t.Context(), 1<<50); err != nil { // nothing passes after this
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			th.Run(ctx, func() []*throttle.Report { return []*throttle.Report{{Clients: true}} }, func() bool { return false })
		})
		w.applier.AllowLinger(1, follows)
		w.broker.stop()
		w.broker.wipe()
		w.broker.start()
		if follows {
			w.await("the refill waits for the throttle", func() bool { return th.Report().Holds })
		} else {
			w.await("the refill of a leader", func() bool {
				_, end, _ := w.local.LogEnd(t.Context(), "a", 0) // the topic may not be there yet
				return end == w.end(tpA)
			})
		}
		cancel()
		running.Wait()
	}
}
