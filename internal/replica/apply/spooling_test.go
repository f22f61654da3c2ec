package apply

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"lockstep/fsm"
)

// longCopy is a world whose broker must copy tpA, and gets no batch of it until finish. It has tpB.
type longCopy struct {
	*world
	peer   *peerBroker
	target int64
}

func newLongCopy(t *testing.T, edit func(*Config)) longCopy {
	w := newTrustingWorld(t, 1, edit)
	w.open(1, 1, "a", 0, 1)
	w.send(tpA, 5)
	w.settled()
	w.based(1)
	w.stop()
	w.broker.stop()
	w.broker.wipe()
	w.broker.start()

	c := longCopy{w, &peerBroker{w: w, gate: make(chan struct{})}, w.end(tpA)}
	w.peer, w.logs[1].limit = c.peer, 16<<10
	w.start()
	w.await("the copy begins", func() bool { return len(c.peer.ranges()) > 0 })
	return c
}

// write ends with an entry that is enough for the checkpoint to pass copies.
func (c longCopy) write() {
	c.send(tpA, 3)
	c.commit(1, c.appendCmd(tpB, 1, 3<<10))
}

func (c longCopy) passed() {
	c.t.Helper()
	c.await("the checkpoint passes the copy", func() bool { return c.applier.Status(1).CheckpointIndex == c.heads[1].Index })
	if got := c.applier.Status(1).DurableIndex; got != 0 {
		c.t.Errorf("entry %d is called durable on the broker", got)
	}
}

// finish lets the copy end, and reports whether a peer was asked for anything that was committed after it began.
func (c longCopy) finish() (askedForMore bool) {
	c.t.Helper()
	close(c.peer.gate)
	c.settled()
	c.based(1)
	c.await("an empty spool", func() bool { return c.applier.Status(1).Spool.Bytes == 0 })
	return slices.ContainsFunc(c.peer.ranges(), func(r string) bool { return r != fmt.Sprintf("%s [0,%d)", tpA, c.target) })
}

// No other broker is complete enough to be left with the records, as after a restore.
func TestCopyHoldsBackNoEntries(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		c := newLongCopy(t, nil)
		c.commit(1, c.appendCmd(tpB, 1, 3<<10))
		c.passed()
		if got := c.applier.Status(1).Spool.Bytes; got != 0 {
			t.Errorf("%d bytes are spooled of a partition that nobody writes", got)
		}

		for range 2 {
			c.write()
			c.passed()
			if restarts {
				c.restart()
			}
		}

		c.send(tpA, 2)
		if c.finish() {
			t.Errorf("this node has not kept its own copy of the new records: it asked for %v", c.peer.ranges())
		}
	}
}

func TestCheckpointWaitsForTheSpool(t *testing.T) {
	t.Parallel()
	c := newLongCopy(t, nil)
	if err := os.WriteFile(filepath.Join(c.cfg.DataDir, "spool"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	before := c.applier.Status(1).CheckpointIndex
	c.write()
	c.await("the error is shown", func() bool { return c.applier.Status(1).Spool.Error != "" })
	if got := c.applier.Status(1).CheckpointIndex; got != before || c.finish() {
		t.Errorf("the checkpoint moved from %d to %d, and the peer was asked for %v", before, got, c.peer.ranges())
	}
}

func TestFullSpoolIsGivenUpOnlyWithPermission(t *testing.T) {
	t.Parallel()
	var excused, durable atomic.Bool
	c := newLongCopy(t, func(cfg *Config) {
		cfg.SpoolLimit = func(int64) int64 { return 1 }
		cfg.OthersDurable = func(uint32, uint64) bool { return durable.Load() }
		cfg.Awaited = func(uint32) bool { return !excused.Load() }
	})

	for _, only := range []*atomic.Bool{&durable, &excused} {
		only.Store(true)
		for range 2 {
			c.write()
			c.passed()
		}
		only.Store(false)
		c.write()
		c.passed()
		c.paths(map[Path]uint64{PathLogLimit: 0})
	}
	if got := c.applier.Status(1).Spool.Full; !slices.Equal(got, []fsm.TP{tpA}) {
		t.Errorf("the spool is full for %v", got)
	}

	excused.Store(true)
	durable.Store(true)
	c.await("the spool is given up", func() bool { return c.applier.Status(1).Spool.Bytes == 0 })
	if !c.finish() {
		t.Error("the peer was not asked for the new records")
	}
}

func TestDeletedTopicLeavesTheSpool(t *testing.T) {
	t.Parallel()
	c := newLongCopy(t, nil)
	c.write()
	c.passed()

	spooled, err := c.applier.Spooled(tpA, 0)
	if err != nil || spooled.Start.NextOffset != c.target {
		t.Fatalf("the spool does not begin at offset %d: %v", c.target, err)
	}

	c.closeTopic(1, 1)
	c.await("an empty spool", func() bool { return c.applier.Status(1).Spool.Bytes == 0 })
}

func TestLogStartOfACopyGoesWithItsTopic(t *testing.T) {
	t.Parallel()
	w, p := newCopyingWorld(t)
	w.open(1, 1, "a", 0)
	w.send(tpA, 5)
	w.settled()
	w.based(1)
	w.stop()
	p.start[tpA] = w.want[tpA][2].Base
	w.broker.stop()
	w.broker.wipe()
	w.broker.start()
	w.start()

	w.await("the copy", func() bool { return w.applier.fetcher.StartsAboveZero(tpA) })
	w.closeTopic(1, 1)
	w.await("its log start is forgotten", func() bool { return !w.applier.fetcher.StartsAboveZero(tpA) })
}
