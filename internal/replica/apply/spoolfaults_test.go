package apply

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/kafkawire"
)

func TestDeletedSpoolFileCostsOnlyItsBatches(t *testing.T) {
	t.Parallel()
	c := newLongCopy(t, nil)
	c.write()
	c.passed()
	deletedEnd := c.end(tpA)
	if err := os.RemoveAll(filepath.Join(c.cfg.DataDir, "spool")); err != nil {
		t.Fatal(err)
	}

	c.write()
	c.passed()
	c.finish()
	if got := c.peer.ranges(); got[len(got)-1] != fmt.Sprintf("%s [%d,%d)", tpA, c.target, deletedEnd) {
		t.Errorf("the deleted file ended at offset %d, and the peer was asked for %v", deletedEnd, got)
	}
}

// The other brokers' durable index always lags behind the newest entry.
func TestUnwritableSpoolLetsEntriesBeGivenUp(t *testing.T) {
	t.Parallel()
	var durable, asked atomic.Uint64
	c := newLongCopy(t, func(cfg *Config) {
		cfg.OthersDurable = func(_ uint32, index uint64) bool {
			return index <= durable.Load() && asked.Add(1) > 3
		}
	})
	if err := os.WriteFile(filepath.Join(c.cfg.DataDir, "spool"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.write()
	c.await("the error is shown", func() bool { return c.applier.Status(1).Spool.Error != "" })

	c.commit(1, c.appendCmd(tpB, 1, 20<<10))
	durable.Store(c.heads[1].Index)
	c.passed()
	c.finish()
}

// Producers that wait for room in the spool write no entry, so there is no new checkpoint.
func TestSpoolIsFreedWithoutNewEntries(t *testing.T) {
	t.Parallel()
	c := newLongCopy(t, nil)
	for range 5 {
		c.peer.gate <- struct{}{}
	}
	c.send(tpB, 1)
	c.settled()
	c.based(1)

	c.stop()
	c.broker.stop()
	c.broker.wipe()
	c.broker.start()
	c.wrapFetcher(func(*wired) fetcher { return stalledCopy{c.peer, tpB} })
	c.start()
	c.commit(1, c.appendCmd(tpA, 1, 3<<10))
	c.passed()
	if c.applier.Status(1).Spool.Bytes == 0 {
		t.Fatal("nothing was spooled")
	}

	close(c.peer.gate)
	c.await("an empty spool", func() bool { return c.applier.Status(1).Spool.Bytes == 0 })
	c.passed()
}

// wrapFetcher takes effect at the next start.
func (c longCopy) wrapFetcher(wrap func(*wired) fetcher) {
	c.edit = func(a *wired) {
		quickly(a)
		a.fetcher = wrap(a)
	}
}

// stalledCopy never copies one partition.
type stalledCopy struct {
	fetcher
	tp fsm.TP
}

func (s stalledCopy) Fill(ctx context.Context, p repair.CopyTarget, from int64, last kafkawire.Batch, want *fsm.Partition, push func(int64, kafkawire.Batch) error) error {
	if p.TP() != s.tp {
		return s.fetcher.Fill(ctx, p, from, last, want, push)
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// The flusher may be in a round while the lanes close.
func TestStoppingNodeKeepsItsSpool(t *testing.T) {
	t.Parallel()
	c := newLongCopy(t, nil)
	c.write()
	c.passed()
	c.stop()

	f := c.applier.feeders[1]
	f.markApplied(time.Now(), 0)
	f.promote(func(*pendingCheckpoint) bool { return true })

	c.start()
	if c.finish() {
		t.Errorf("the peer was asked for %v", c.peer.ranges())
	}
}

func TestRebuildWaitsUntilTheSpoolHasNoLostRecords(t *testing.T) {
	t.Parallel()
	c := newLongCopy(t, nil)
	c.write()
	c.passed()
	c.cfg.TrustAfter = time.Hour
	c.restart()
	c.dealt(1)

	c.applier.ReadLost(func() fsm.LostRanges { return fsm.LostRanges{{TP: tpA, From: c.target, To: c.end(tpA)}} })
	c.applier.lane(tpA).startQuarantine("it has lost records")
	c.quarantined(tpA)
	err := c.applier.Rebuild(t.Context(), tpA.Topic, rebuild.Options{})
	if err == nil || !strings.Contains(err.Error(), "must first pass the lost offsets") {
		t.Fatalf("the new replica would get the lost records from the spool: %v", err)
	}

	trusting(&c.cfg)
	c.restart()
	c.await("an empty spool", func() bool { return c.applier.Status(1).Spool.Bytes == 0 })
}

// throttledReplay replays the spool as a real fetcher does.
type throttledReplay struct {
	fetcher
	replays *repair.Fetcher
}

func (r throttledReplay) BeginReplay(p repair.CopyTarget, from int64, want *fsm.Partition) *repair.Replay {
	return r.replays.BeginReplay(p, from, want)
}

func TestSpooledBatchThatWaitsCountsAsRead(t *testing.T) {
	t.Parallel()
	c := newLongCopy(t, nil)
	c.write()
	c.passed()

	overdue, noteOverdue := context.WithCancel(t.Context())
	defer noteOverdue()
	c.wrapFetcher(func(a *wired) fetcher {
		return throttledReplay{c.peer, repair.NewFetcher(a.ctx, repair.CopyConfig{Room: func(context.Context, int64, func(string)) error {
			<-overdue.Done()
			return nil
		}}, a.log)}
	})
	c.restart()
	c.applier.feeders[1].sources.SpoolReads = backlog.NewReads(func() bool { // asked only about a turn that lasts
		noteOverdue()
		return true
	})

	if c.finish() {
		t.Errorf("the peer was asked for %v", c.peer.ranges())
	}
}

func TestTransactionsAreSpooled(t *testing.T) {
	t.Parallel()
	w := openTransaction(t, checkpointing)
	w.based(1)
	w.stop()
	w.played.do(func() { w.played.crash(2) })

	c := longCopy{w, &peerBroker{w: w, gate: make(chan struct{})}, w.end(tpA)}
	w.peer, w.logs[1].limit = c.peer, 16<<10
	w.start()
	w.await("the copy begins", func() bool { return len(c.peer.ranges()) > 0 })

	w.write(1, 1)
	w.endTransaction(1)
	open := w.end(tpA)
	w.write(2, 0)
	c.write()
	c.passed()
	w.restart()

	c.finish()
	if got := slices.Compact(c.peer.ranges()); len(got) != 1 {
		t.Errorf("the peer was asked for %v", got)
	}
	if stable, err := w.played.StableOffset(t.Context(), "a", tpA.Partition); stable != open {
		t.Errorf("the stable offset is %d, not %d: %v", stable, open, err)
	}
}

func TestTruncationInTheSpool(t *testing.T) {
	t.Parallel()
	for _, spoolsMore := range []bool{false, true} {
		c := newLongCopy(t, nil)
		c.write()
		c.passed()

		refused := c.want[tpA][len(c.want[tpA])-2]
		cut := fsm.Truncate{TP: tpA, Index: refused.Index, Offset: refused.Base, Sequence: refused.SeqBefore, Hash: refused.HashBefore}
		if r := c.commit(1, c.appendCmd(tpA, 1, 10), fsm.Control(fsm.KindTruncate, cut), c.appendCmd(tpA, 2, 10))[1]; r.Verdict != fsm.Done {
			t.Fatalf("the truncation: %+v", r)
		}
		c.dealt(1)
		if spoolsMore {
			c.write()
			c.passed()
		}

		if c.finish() {
			t.Errorf("the peer was asked for %v", c.peer.ranges())
		}
	}
}
