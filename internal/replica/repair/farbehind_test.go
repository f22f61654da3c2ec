package repair

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/kafkawire"
)

// sizedPeers also tell the sizes of their logs.
type sizedPeers struct{ *memPeers }

func (p sizedPeers) Call(ctx context.Context, node int32, method uint8, payload []byte) ([]byte, error) {
	if payload[0] == sizesVersion {
		return p.w.c.Serve(ctx, payload, nil)
	}
	return p.memPeers.Call(ctx, node, method, payload)
}

// newFarBehindWorld has a small topic, of which the local broker has missed offsets that its peer has deleted.
func newFarBehindWorld(t *testing.T, compacted bool, missed int64) *copyWorld {
	w := newCopyWorld(t, compacted)
	w.commit(3, 10)
	w.local.become(w.full, w.full.end)
	w.leap(missed)
	w.commit(3, 10)
	w.peer(2).start = missed

	w.c.cfg.Peers = sizedPeers{w.peers}
	w.c.cfg.Sizes = func(context.Context, uint64) ([]int64, error) { return []int64{1000, 1000, 1000, 1000}, nil }
	w.c.cfg.RebuildPeers = func(context.Context) (int, bool) { return 1, true }
	return w
}

// asksForRebuild copies by Produce up to the first batch.
func (w *copyWorld) asksForRebuild() bool {
	w.t.Helper()
	err := w.c.Fill(copyContext(w.t), w.p, w.local.end, w.local.last(), w.want(), func(int64, kafkawire.Batch) error { return errInterrupted })
	outdated := err != nil && CauseOf(err.Error()) == CauseOutdated
	if !outdated && !errors.Is(err, errInterrupted) {
		w.t.Fatalf("the copy ends with: %v", err)
	}
	return outdated
}

func TestReplicaFarBehindIsRebuilt(t *testing.T) {
	for name, c := range map[string]struct {
		missed, topicBytes int64
		needed             int
		allowed, rebuilt   bool
	}{
		"many fillers":                {1e9, 1 << 20, 1, true, true},
		"few fillers":                 {1e6, 1 << 20, 1, true, false},
		"a large topic":               {1e9, 1 << 40, 1, true, false},
		"no segment files":            {1e9, 1 << 20, 1, false, false},
		"a peer is missing":           {1e9, 1 << 20, 2, true, false},
		"the same, with endless ones": {1e12, 1 << 20, 2, true, true},
	} {
		w := newFarBehindWorld(t, false, c.missed)
		w.c.cfg.Sizes = func(context.Context, uint64) ([]int64, error) { return []int64{c.topicBytes}, nil }
		w.c.cfg.RebuildPeers = func(context.Context) (int, bool) { return c.needed, c.allowed }
		if got := w.asksForRebuild(); got != c.rebuilt {
			t.Errorf("%s: rebuilt: %v", name, got)
		}
	}
}

func TestFailingLoadsDoNotRebuildForEver(t *testing.T) {
	w := newFarBehindWorld(t, false, 1e9)
	began := time.Now().Add(-time.Second)
	if !w.asksForRebuild() || w.asksForRebuild() {
		t.Fatal("only the first copy should ask for a rebuild")
	}
	if !w.c.allowRebuild(copyTP.Topic, began, time.Now()) {
		t.Error("another partition of the first copy goes on with its fillers")
	}

	const needed = 10 * time.Hour
	started, rebuilds := time.Now(), 0
	for now := started; now.Sub(started) < needed; now = now.Add(considerRebuildEvery) {
		if w.c.allowRebuild(copyTP.Topic, started, now) {
			started = now
			rebuilds++
		}
		if rebuilds > 10 {
			t.Fatal("the fillers never get the time that they need")
		}
	}
}

func TestSizeOfACompactedLogIsAskedAgain(t *testing.T) {
	w := newFarBehindWorld(t, true, 1e12)
	w.want().LogStart, w.peers.logs[2].start = 0, 0

	tell := w.c.cfg.Sizes
	w.c.cfg.Sizes = func(context.Context, uint64) ([]int64, error) {
		w.c.cfg.Sizes = tell
		clear(w.c.topics.sizes) // as after sizesValid
		return nil, errPeerDown
	}
	if !w.asksForRebuild() {
		t.Error("the copy writes 10^12 fillers")
	}
}

func TestEndlessFillersAreLogged(t *testing.T) {
	var logged strings.Builder
	w := newFarBehindWorld(t, false, 1e12)
	w.c.log = hclog.New(&hclog.LoggerOptions{Level: hclog.Warn, Output: &logged})
	w.c.cfg.RebuildPeers = func(context.Context) (int, bool) { return 1, false }

	if w.asksForRebuild() || strings.Count(logged.String(), "recovery.rebuild: auto") != 1 {
		t.Errorf("want one warning and no rebuild: %s", &logged)
	}
}

// Only the lost offsets above the log start need fillers. Staged batches are not on the broker, so they allow no loss.
func TestAcceptedLossIsStaged(t *testing.T) {
	const high = 1_000_000_000_000
	for _, staged := range []int{0, 2} {
		w := newCopyWorld(t, false)
		w.leap(high)
		w.many(10)
		f := &loadedLog{w: w}
		if staged > 0 {
			w.peer(2).start = high
			if err := f.stage(staged); !errors.Is(err, errInterrupted) {
				t.Fatal(err)
			}
		}

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		asked, lost := 0, false
		w.peers.order, f.room = nil, -1
		w.peers.wait = func() {
			asked++
			if asked > 2 {
				cancel()
			}
		}
		w.c.cfg.Loss = func(fsm.TP) (fsm.Loss, bool) { return fsm.Loss{TP: copyTP, To: w.want().NextOffset}, true }
		w.c.cfg.Lose = func(context.Context, fsm.Loss) error {
			lost = true
			return nil
		}

		err := w.c.Stage(ctx, w.p, w.want(), f)
		if done := err == nil && w.local.end == w.want().NextOffset; done != (staged == 0) || lost != done || w.local.start != high {
			t.Errorf("%d batches staged: offsets %d-%d, lost: %v: %v", staged, w.local.start, w.local.end, lost, err)
		}
	}
}

// A broker needs many seconds for one buffer of fillers.
func TestEmptyReplicaIsGivenUpAfterItsFirstFiller(t *testing.T) {
	w := newCopyWorld(t, false)
	w.leap(1e12)
	w.commit(3, 10)
	w.peer(2).start = 1e12

	w.c.cfg.Peers = sizedPeers{w.peers}
	w.c.cfg.Sizes = func(context.Context, uint64) ([]int64, error) { return []int64{1}, nil }
	w.c.cfg.RebuildPeers = func(context.Context) (int, bool) { return 1, true }
	err := w.c.Fill(copyContext(t), w.p, 0, nil, w.want(), func(_ int64, b kafkawire.Batch) error {
		w.local.end += int64(b.Count())
		return nil
	})
	if err == nil || CauseOf(err.Error()) != CauseOutdated || w.local.end != kafkawire.MaxFillerCount {
		t.Errorf("after %d fillers: %v", w.local.end, err)
	}
}
