package retention

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/coalesce"
	"lockstep/internal/sys/watch"
)

type copies struct{ copied, advances, room bool }

func (c copies) BeingCopied(fsm.TP) bool      { return c.copied }
func (c copies) CopyAdvances(fsm.TP) bool     { return c.advances }
func (c copies) DisksLast(time.Duration) bool { return c.room }

func TestRetentionWaitsWhileACopyAdvances(t *testing.T) {
	x := &expiry{partitionLog: &partitionLog{transactions: true}, readings: new(readings)}
	for _, step := range []struct {
		minute               int64
		advances, room, want bool
	}{
		{0, true, false, true},
		{540, true, true, true},
		{545, true, false, false},
		{600, false, true, true},
		{606, false, true, false},
	} {
		x.now.wallMs = epochMs + step.minute*60_000
		if got := x.waitsForCopy(copies{true, step.advances, step.room}); got != step.want {
			t.Errorf("%+v: it waits: %v", step, got)
		}
	}
}

// serialDeleter commits at once. Its broker serves one DeleteRecords request at a time, which has all partitions that were
// waiting. A request takes 3 ms, and another 0.3 ms for each further partition.
type serialDeleter struct {
	Applier
	Topics
	Proposer

	broker   coalesce.Queue[fsm.TP, struct{}]
	requests int

	mu      sync.Mutex
	deleted int
	longest time.Duration // that a partition has waited
}

func (*serialDeleter) Served(fsm.TP) (int64, bool) { return 1, true }
func (*serialDeleter) Compacted(uint64) bool       { return false }

func (*serialDeleter) Submit(context.Context, uint32, fsm.Kind, any) (fsm.Result, error) {
	return fsm.Result{}, nil
}

func (d *serialDeleter) deleteRecords(ctx context.Context, partitions []fsm.TP) (struct{}, error) {
	d.requests++
	watch.Pause(ctx, 3*time.Millisecond+time.Duration(len(partitions)-1)*300*time.Microsecond)
	return struct{}{}, nil
}

func (d *serialDeleter) WhenStarted(tp fsm.TP, _ int64, fn func(error)) {
	go func() {
		began := time.Now()
		_, err := d.broker.Do(context.Background(), tp, coalesce.Traits{})
		d.mu.Lock()
		d.deleted++
		d.longest = max(d.longest, time.Since(began))
		d.mu.Unlock()
		fn(err)
	}()
}

func TestDeletionsDoNotQueueAtTheBroker(t *testing.T) {
	w := newWorld(t, true)
	w.write(w.nowMs(), 10)
	w.Topics[1].Config = retention(1, -1)
	var all []*expiry
	for n := range int32(5000) {
		log := limitedLogs(w.Group, nil)[0]
		log.tp.Partition = n
		all = append(all, &expiry{partitionLog: log, readings: new(readings), now: moment{wallMs: epochMs + 60_000}})
	}

	synctest.Test(t, func(t *testing.T) {
		d := new(serialDeleter)
		d.broker.Send = d.deleteRecords
		l := &leader{e: New(Config{Applier: d, Topics: d, Proposer: d, Logger: hclog.NewNullLogger()}, nil), g: new(raftnode.Group)}
		each(t.Context(), all, expiriesAtOnce, func(x *expiry) {
			if err := l.expire(t.Context(), x); err != nil {
				t.Error(err)
			}
		})
		if d.deleted != len(all) || d.longest > 50*time.Millisecond {
			t.Errorf("%d deletions, and appends waited up to %s for one", d.deleted, d.longest)
		}
		if d.requests > len(all)/20 {
			t.Errorf("%d deletions took %d requests", len(all), d.requests)
		}
	})
}
