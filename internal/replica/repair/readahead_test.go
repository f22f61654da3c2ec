package repair

import (
	"context"
	"encoding/binary"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/replica/throttle"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// farPeers are memPeers behind a network, in simulated time.
type farPeers struct {
	*memPeers
	distance time.Duration
	perMiB   time.Duration
	most     uint32 // of a response; 0: as asked
	largest  int
}

func (p *farPeers) Call(ctx context.Context, node int32, method uint8, payload []byte) ([]byte, error) {
	if size := payload[copyRequestLen-4:]; p.most > 0 {
		binary.BigEndian.PutUint32(size, min(binary.BigEndian.Uint32(size), p.most))
	}
	response, err := p.memPeers.Call(ctx, node, method, payload)
	p.largest = max(p.largest, len(response))
	if !watch.Pause(ctx, p.distance+p.perMiB*time.Duration(len(response))>>20) {
		return nil, ctx.Err()
	}
	return response, err
}

// largeLog returns a world whose peer has that many MiB.
func largeLog(t *testing.T, mib int) *copyWorld {
	w := newCopyWorld(t, false)
	for range 4 * mib {
		w.commit(1, 250<<10)
	}
	w.peer(2)
	return w
}

// timedCopy copies to a broker that needs some time for each batch, and returns how long it took.
func (w *copyWorld) timedCopy(t *testing.T, cfg CopyConfig, write func(kafkawire.Batch) time.Duration) time.Duration {
	t.Helper()
	cfg.Broker, cfg.Method = w.local, 17
	w.c = NewFetcher(t.Context(), cfg, hclog.NewNullLogger())
	began, end := time.Now(), int64(0)
	err := w.c.Fill(t.Context(), w.p, 0, nil, w.want(), func(base int64, b kafkawire.Batch) error {
		if base != end {
			t.Errorf("pushed offset %d, the log ends at %d", base, end)
		}
		end = base + int64(b.Count())
		watch.Pause(t.Context(), write(b))
		return nil
	})
	if err != nil || end != w.want().NextOffset {
		t.Errorf("the copy ended at offset %d: %v", end, err)
	}
	return time.Since(began)
}

func TestDistanceDoesNotBoundACopy(t *testing.T) {
	const ms = time.Millisecond
	w := largeLog(t, 48)
	for name, c := range map[string]struct {
		peer    farPeers
		memory  int64
		batch   time.Duration
		within  time.Duration
		largest int
	}{
		"near":         {farPeers{distance: 4 * ms}, 128 << 20, ms, 260 * ms, 1 << 20},
		"far":          {farPeers{distance: 30 * ms}, 128 << 20, ms, 400 * ms, 8 << 20},
		"little room":  {farPeers{distance: 30 * ms}, 8 << 20, ms, 800 * ms, 2 << 20},
		"older peer":   {farPeers{distance: 30 * ms, most: 1 << 20}, 128 << 20, 7 * ms, 1750 * ms, 1 << 20},
		"slow network": {farPeers{perMiB: 5 * time.Second}, 128 << 20, ms, 250 * time.Second, 1 << 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.peer.memPeers = w.peers
			took := w.timedCopy(t, CopyConfig{Peers: &c.peer, Memory: c.memory}, func(kafkawire.Batch) time.Duration { return c.batch })
			if took > c.within || c.peer.largest > c.largest {
				t.Errorf("%s: %v with answers of up to %d bytes, want %v and %d", name, took, c.peer.largest, c.within, c.largest)
			}
		})
	}
}

func TestCopyKeepsToItsLimits(t *testing.T) {
	w := largeLog(t, 64)
	for name, cfg := range map[string]CopyConfig{"the setting": {BytesPerSecond: 21 << 20}, "reads": {}, "writes": {}} {
		synctest.Test(t, func(t *testing.T) {
			switch cfg.Peers, cfg.Memory = w.peers, 128<<20; name {
			case "reads":
				cfg.Reads = throttle.New().Reads // the least rate until it runs
			case "writes":
				cfg.Writes = throttle.New().Writes
			}
			if took := w.timedCopy(t, cfg, func(kafkawire.Batch) time.Duration { return 0 }); took < 1800*time.Millisecond || took > 2300*time.Millisecond {
				t.Errorf("%s: %v, want 2 s", name, took)
			}
		})
	}
}

// Batches above a lane's memory are not read ahead, and only a few lanes have them at a time.
func TestLargeBatchesAreCopiedByFewLanes(t *testing.T) {
	for size, want := range map[int]struct{ held, ahead int }{250 << 10: {0, 1}, 3 << 20: {1, 0}} {
		w := newCopyWorld(t, false)
		for range 12 {
			w.commit(1, size)
		}
		w.peer(2)
		synctest.Test(t, func(t *testing.T) {
			peers := &farPeers{memPeers: w.peers, distance: time.Millisecond}
			w.c = NewFetcher(t.Context(), CopyConfig{Peers: peers, Memory: 128 << 20, Broker: w.local, Method: 17}, hclog.NewNullLogger())
			peer := readAhead{r: &copyRun{fetcher: w.c, p: w.p, want: w.want()}, node: 2, size: copyBytes}
			if _, err := peer.read(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
			if held, ahead := len(w.c.large), peer.next != nil; held != want.held || ahead != (want.ahead > 0) {
				t.Errorf("after batches of %d bytes, it holds %d tokens, and reads ahead: %t", size, held, ahead)
			}
			peer.close()
			if len(w.c.large) != 0 {
				t.Error("it keeps its token")
			}
		})
	}
}

func TestLanesFollowTheMemory(t *testing.T) {
	for memory, want := range map[int64]int{8 << 20: minParallelCopies, 128 << 20: 21, 1 << 40: maxParallelCopies} {
		if got := cap(NewFetcher(t.Context(), CopyConfig{Memory: memory}, nil).slots); got != want {
			t.Errorf("%d bytes: %d lanes, want %d", memory, got, want)
		}
	}
}

// The records are a small part of the offsets, and half of the work.
func TestTimeLeftCountsFillersAndRecords(t *testing.T) {
	const fillers, records = 10_000_000, 160
	c := NewFetcher(t.Context(), CopyConfig{}, nil)
	now := time.Unix(1000, 0)
	r := &copyRun{shown: PartitionCopy{To: fillers + records}, logStart: fillers}
	c.runs[copyTP] = r
	left := func() time.Duration { return c.progress(now).Left.Round(time.Second) }
	c.costRate.Add(now, 16e6)
	if got := c.progress(now).Left; got >= 0 {
		t.Errorf("%v, and the size of the records is not known", got)
	}
	r.committed = committedSample(&fsm.Partition{LogStart: fillers, Spans: []fsm.Span{{End: fillers + 60, Unread: true}, {End: fillers + records, Bytes: 100e6}}})
	if got := left(); got != 20*time.Second {
		t.Errorf("by the committed size: %v", got)
	}
	r.read = sample{offsets: 2, cost: 4e6, bytes: 4e6}
	if got := left(); got != 30*time.Second {
		t.Errorf("by what was read: %v", got)
	}
	c.read, c.runs[fsm.TP{}] = r.read, &copyRun{shown: PartitionCopy{To: 80}}
	if got := left(); got != 40*time.Second {
		t.Errorf("with a partition that waits: %v", got)
	}
	if c.cfg.BytesPerSecond = 1e6; left() != 490*time.Second {
		t.Errorf("with a limit: %v", left())
	}
}

func TestTimeLeftComesTrue(t *testing.T) {
	w := largeLog(t, 16)
	synctest.Test(t, func(t *testing.T) {
		var said time.Duration
		var wg sync.WaitGroup
		var once sync.Once
		took := w.timedCopy(t, CopyConfig{Peers: w.peers, Memory: 128 << 20}, func(kafkawire.Batch) time.Duration {
			once.Do(func() {
				wg.Go(func() {
					watch.Pause(t.Context(), 20*time.Second)
					said = w.c.Progress().Left
				})
			})
			return time.Second
		})
		wg.Wait()
		if (took - 20*time.Second - said).Abs() > 5*time.Second {
			t.Errorf("after 20 s of %v it said %v", took, said)
		}
	})
}
