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

// serialDeleter commits at once, and has a broker that takes 3 ms for each deletion.
type serialDeleter struct {
	Applier
	Proposer

	mu      sync.Mutex
	idle    time.Time
	deleted map[fsm.TP]time.Time
	longest time.Duration // that a partition has waited
}

func (*serialDeleter) Served(fsm.TP) (int64, bool) { return 1, true }
func (*serialDeleter) Compacted(uint64) bool       { return false }

func (d *serialDeleter) Submit(_ context.Context, _ uint32, _ fsm.Kind, body any) (fsm.Result, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	wait := max(0, time.Until(d.idle)) + 3*time.Millisecond
	d.idle, d.longest = time.Now().Add(wait), max(d.longest, wait)
	d.deleted[body.(fsm.LogStart).TP] = d.idle
	return fsm.Result{}, nil
}

func (d *serialDeleter) WhenStarted(tp fsm.TP, _ int64, fn func(error)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	time.AfterFunc(time.Until(d.deleted[tp]), func() { fn(nil) })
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
		d := &serialDeleter{deleted: make(map[fsm.TP]time.Time)}
		l := &leader{e: New(Config{Applier: d, Proposer: d, Logger: hclog.NewNullLogger()}, nil), g: new(raftnode.Group)}
		each(t.Context(), all, func(x *expiry) {
			if err := l.expire(t.Context(), x); err != nil {
				t.Error(err)
			}
		})
		if len(d.deleted) != len(all) || d.longest > 50*time.Millisecond {
			t.Errorf("%d deletions, and appends waited up to %s for one", len(d.deleted), d.longest)
		}
	})
}
