package apply

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lockstep/fsm/partlog"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/wiretest"
)

// trusting makes the checkpoint follow the broker at once.
func trusting(c *Config) {
	c.CheckpointSpacing, c.TrustAfter = 1, time.Millisecond
}

// quickly removes delays that only save work.
func quickly(a *wired) {
	a.after.idle, a.flusher.gap = 10*time.Millisecond, time.Millisecond
}

func newTrustingWorld(t *testing.T, groups uint32, edit func(*Config)) *world {
	t.Helper()
	w := &world{}
	w.edit = quickly
	w.setUp(t, groups, func(c *Config) {
		trusting(c)
		if edit != nil {
			edit(c)
		}
	})
	w.peer = &peerBroker{w: w}
	w.restart()
	return w
}

// based waits until a group's checkpoint is at its newest entry.
func (w *world) based(group uint32) {
	w.t.Helper()
	w.await("the base follows", func() bool {
		s := w.applier.Status(group)
		return s.CheckpointIndex == w.heads[group].Index && s.DurableIndex == s.CheckpointIndex
	})
}

// paths checks how often each path was taken since Open.
func (w *world) paths(want map[Path]uint64) {
	w.t.Helper()
	got := w.applier.Metrics().Recoveries
	for p, n := range want {
		if got[p] != n {
			w.t.Errorf("path %s was taken %d times, want %d", p, got[p], n)
		}
	}
}

func TestStartsFromTheCheckpoint(t *testing.T) {
	t.Parallel()
	w := newTrustingWorld(t, 2, nil)
	w.open(1, 1, "a", 0, 1)
	w.open(2, 1, "a", 2)
	w.send(tpA, 5)
	w.send(tpC, 4)
	w.settled()
	w.based(1)
	w.based(2)
	w.logs[1].mu.Lock()
	if w.logs[1].first != w.heads[1].Index+1 {
		t.Fatalf("the log still begins at %d", w.logs[1].first)
	}
	w.logs[1].mu.Unlock()
	w.restart()
	w.settled()
	w.paths(map[Path]uint64{PathReplay: 3, PathCopy: 0, PathShorter: 0, PathQuarantine: 0})
	w.send(tpA, 3)
	w.send(tpB, 3)
	w.send(tpC, 3)
	w.settled()
	w.stop()
	w.send(tpA, 3) // while it is down, so the broker's log ends at the checkpoint
	w.start()
	w.settled()
	w.open(1, 2, "b", 0)
	w.send(newA, 3)
	w.settled()
	w.paths(map[Path]uint64{PathReplay: 3}) // a new topic recovers from nothing
	w.based(1)
	w.restart()
	w.settled()
}

// This is the table of docs/internals/applier.md: where the broker's log ends, relative to the
// checkpoint.
func TestBrokerLogAroundTheCheckpoint(t *testing.T) {
	t.Parallel()
	wiped := func(w *world, _ func()) { w.broker.wipe() }
	old := func(_ *world, restore func()) { restore() }
	for name, c := range map[string]struct {
		lose    func(w *world, restore func())
		running bool // the applier keeps running
		path    Path
		times   uint64
	}{
		"ends at the base":                 {func(*world, func()) {}, false, PathReplay, 2},
		"ends below the base":              {old, false, PathCopy, 1},
		"has nothing":                      {wiped, false, PathWiped, 2},
		"ends below the base, still known": {old, true, PathCopy, 1},
		"has nothing, still known":         {wiped, true, PathWiped, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTrustingWorld(t, 1, nil)
			w.open(1, 1, "a", 0, 1)
			w.send(tpA, 5)
			w.send(tpB, 3)
			w.settled()
			restore := w.broker.saved()
			w.send(tpA, 20)
			w.settled()
			w.based(1)
			if !c.running {
				w.stop()
			}
			w.broker.stop()
			c.lose(w, restore)
			w.broker.start()
			if !c.running {
				w.start()
			}
			w.send(tpA, 2)
			w.send(tpB, 2)
			w.settled()
			w.paths(map[Path]uint64{c.path: c.times, PathQuarantine: 0})
			w.based(1)
		})
	}
}

// If the broker lost only batches after the checkpoint, the log has them all.
func TestShorterLogAboveTheCheckpoint(t *testing.T) {
	t.Parallel()
	for _, restarted := range []bool{false, true} {
		t.Run(fmt.Sprint("restarted ", restarted), func(t *testing.T) {
			w := newTrustingWorld(t, 1, nil)
			w.open(1, 1, "a", 0)
			w.send(tpA, 5)
			w.settled()
			w.based(1)
			restore := w.broker.saved()
			w.stop()
			w.cfg.TrustAfter = time.Hour
			w.start()
			w.send(tpA, 9)
			w.settled()
			if restarted {
				w.stop()
			}
			w.broker.stop()
			restore()
			w.broker.start()
			if restarted {
				w.start()
			}
			w.send(tpA, 1)
			w.settled()
			if restarted {
				w.paths(map[Path]uint64{PathReplay: 1, PathCopy: 0})
			} else {
				w.paths(map[Path]uint64{PathShorter: 1, PathCopy: 0})
			}
			if got := w.peer.(*peerBroker).ranges(); len(got) > 0 {
				t.Errorf("copied %v though the log had it", got)
			}
		})
	}
}

// If the broker's last batch differs from the checkpoint's, the partition is quarantined, even
// if the log has no batch to compare.
func TestOtherBatchAtTheCheckpoint(t *testing.T) {
	t.Parallel()
	for name, behind := range map[string]bool{"at its end": false, "below its end": true} {
		t.Run(name, func(t *testing.T) {
			w := newTrustingWorld(t, 1, nil)
			w.open(1, 1, "a", 0)
			w.send(tpA, 1)
			w.settled()
			restore := w.broker.saved()
			w.commit(1, w.appendCmd(tpA, 1, 30))
			if behind {
				w.send(tpA, 3)
			}
			w.settled()
			w.based(1)
			w.stop()
			w.broker.stop()
			restore()
			w.broker.start()
			w.local.rawAppend(t, "a", 0, wiretest.WithProducer(makeBatch(1, 9, 200), partlog.ProducerID(1), 0, 1))
			w.start()
			w.wantQuarantine(tpA, "has another CRC")
			w.paths(map[Path]uint64{PathQuarantine: 1})
		})
	}
}

// An interrupted copy continues at the broker's log end. Nothing is served before it is
// complete.
func TestCopyIsInterrupted(t *testing.T) {
	t.Parallel()
	const batches = 12
	begin := func(t *testing.T) (*world, *peerBroker) {
		w := newTrustingWorld(t, 1, nil)
		w.open(1, 1, "a", 0)
		w.send(tpA, batches)
		w.settled()
		w.based(1)
		w.stop()
		w.broker.stop()
		w.broker.wipe()
		w.broker.start()
		p := w.peer.(*peerBroker)
		p.gate = make(chan struct{})
		w.start()
		return w, p
	}
	holds := func(w *world, n int) {
		w.await("the broker holds what was copied", func() bool {
			_, end, err := w.local.Reader.LogEnd(t.Context(), "a", 0)
			return err == nil && end == w.want[tpA][n-1].End()
		})
		if w.applier.Ready(tpA, 0) {
			t.Error("an incomplete partition is served")
		}
		w.await("it says that it copies", func() bool {
			tr := w.applier.Status(1).Offline
			return len(tr) == 1 && tr[0].State == replicastate.Copying
		})
	}
	for name, interrupt := range map[string]func(w *world, p *peerBroker){
		"by a restart of the proxy":  func(w *world, _ *peerBroker) { w.restart() },
		"by a restart of the broker": func(w *world, _ *peerBroker) { w.broker.stop(); w.broker.start() },
		"by a lost connection":       func(w *world, _ *peerBroker) { w.local.current.lose() },
		"by the peer": func(_ *world, p *peerBroker) {
			p.mu.Lock()
			p.fail = 2
			p.mu.Unlock()
		},
		"by another wipe": func(w *world, _ *peerBroker) {
			w.broker.stop()
			w.broker.wipe()
			w.broker.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, p := begin(t)
			for n := 1; n <= 3; n++ {
				p.gate <- struct{}{}
				if name != "by another wipe" {
					holds(w, n)
				}
				interrupt(w, p)
			}
			close(p.gate)
			w.send(tpA, 2)
			w.settled()
			w.based(1)
		})
	}
}

// Without a peer, the lane shows that and waits.
func TestCopyWithoutPeers(t *testing.T) {
	t.Parallel()
	w := newTrustingWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	w.based(1)
	w.stop()
	w.peer = nil
	w.broker.stop()
	w.broker.wipe()
	w.broker.start()
	w.start()
	w.await("it says so", func() bool {
		tr := w.applier.Status(1).Offline
		return len(tr) == 1 && tr[0].State == replicastate.Copying && strings.Contains(tr[0].Reason, "nobody to copy it from") ||
			len(tr) == 1 && strings.Contains(tr[0].Reason, "no peer's broker to copy it from")
	})
	if w.applier.Ready(tpA, 0) || w.applier.Status(1).DurableIndex != 0 {
		t.Error("a partition that lacks all is served, or trusted")
	}
}

// While a lane copies, the checkpoint moves and the log is trimmed.
func TestCheckpointMovesDuringACopy(t *testing.T) {
	t.Parallel()
	w := newTrustingWorld(t, 1, func(c *Config) {
		c.Awaited = func(uint32) bool { return true } // even then
		c.OthersDurable = func(uint32, uint64) bool { return true }
	})
	w.open(1, 1, "a", 0, 1)
	w.send(tpA, 6)
	w.settled()
	w.based(1)
	w.stop()
	w.broker.stop()
	w.broker.wipe()
	w.broker.start()
	p := w.peer.(*peerBroker)
	p.gate = make(chan struct{})
	w.logs[1].limit = 1
	w.start()
	p.gate <- struct{}{}
	for range 3 {
		w.send(tpA, 4)
		w.send(tpB, 2)
		w.await("the log is cut", func() bool { return w.applier.Status(1).CheckpointIndex == w.heads[1].Index })
	}
	w.logs[1].mu.Lock()
	w.logs[1].limit = 0
	w.logs[1].mu.Unlock()
	if w.applier.Status(1).DurableIndex != 0 {
		t.Error("a broker that lacks half of the base is trusted")
	}
	close(p.gate)
	w.settled()
	w.based(1)
	if got := p.ranges(); len(got) != 1 {
		t.Errorf("copied %v, and the spool should have had all but the first", got)
	}
}
