package apply

import (
	"context"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/samples"
	"lockstep/kafkawire"
)

// aheadTwin is a twin on whose broker every transaction is committed already.
type aheadTwin struct{ *twin }

func (p aheadTwin) Call(ctx context.Context, node int32, method uint8, payload []byte) ([]byte, error) {
	b, err := p.twin.Call(ctx, node, method, payload)
	outcomes := append(binary.BigEndian.AppendUint64(nil, 1<<40), 1, 0, 0, 0, 0)
	return slices.Concat([]byte{2}, b[1:18], outcomes, b[18:]), err
}

// newFlatWorld has a played broker, and a checkpoint in which transaction 1 is open from offset 3 to 9.
// The applier is stopped, and the broker is wiped.
func newFlatWorld(t *testing.T, config map[string]string) (*world, *twin) {
	w := newPlayedWorld(t, func(_ *world, c *Config) { trusting(c) })
	p := &twin{w: w, start: map[fsm.TP]int64{}}
	w.edit = func(a *wired) {
		quickly(a)
		a.after.excess = 0
		a.CopyFrom(repair.CopyConfig{Peers: aheadTwin{p}, Broker: w.played, Method: 17, Alone: func() bool { return true }})
	}
	w.restart()
	w.openWith(config)
	w.commit(1, w.appendCmd(tpA, 3, 10))
	w.write(1, 0)
	w.write(1, 1)
	w.settled()
	w.based(1)
	w.stop()
	w.played.do(func() { clear(w.played.logs) })
	return w, p
}

func (w *world) servesAll() {
	w.t.Helper()
	if err := w.visible(tpA, w.end(tpA)); err != nil {
		w.t.Fatal(err)
	}
	w.await("it is ready", func() bool { return w.applier.Ready(tpA, w.end(tpA)) })
	w.paths(map[Path]uint64{PathQuarantine: 0})
}

// The broker's stable offset is higher than the committed one, also after a restart. The rest of the
// transaction comes from the Raft log.
func TestFlatCopyOfATransactionThatIsOpenHere(t *testing.T) {
	t.Parallel()
	w, _ := newFlatWorld(t, map[string]string{"cleanup.policy": "compact"})
	w.start()
	w.servesAll()
	w.write(1, 2)
	w.servesAll()
	w.restart()
	w.servesAll()
	w.endTransaction(1)
	w.send(tpA, 2)
	w.servesAll()
	log := w.played.batches("a", 0)
	if _, flatEnd := w.applier.Transactions(tpA); flatEnd != 9 || !partlog.Of(log[2]).ByCopyProducer() || log[2].IsTransactional() || !log[3].IsTransactional() {
		t.Errorf("the flat part ends at %d", flatEnd)
	}
}

// A lane that connects deletes the fillers of an interrupted copy. It still goes on over the next gap, and one that
// has other batches does not.
func TestInterruptedCopyPassesAGap(t *testing.T) {
	t.Parallel()
	for name, takes := range map[string]int{"fillers": 1, "fillers and a batch": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, p := newFlatWorld(t, nil)
			p.start[tpA] = 3
			stopped := make(chan struct{})
			w.played.judge = func(broker.Append) (outcome, int16) {
				takes--
				if takes > 0 {
					return pass, 0
				}
				w.applier.cancel(ErrClosed)
				close(stopped)
				return lostAfter, 0
			}
			w.played.do(w.start)
			<-stopped
			w.stop()
			w.played.do(func() { w.played.judge = nil })
			p.start[tpA] = 9
			w.commit(1, fsm.Control(fsm.KindLogStart, fsm.LogStart{TP: tpA, Offset: 9}))
			w.start()
			if name != "fillers" {
				w.wantQuarantine(tpA, "outdated: offset 6")
				return
			}
			w.servesAll()
		})
	}
}

// After a restart the checkpoint may be older than the one of the copy. Then the Raft log goes on in the
// middle of a batch, and inside its transaction.
func TestRaftLogContinuesAFlatPart(t *testing.T) {
	t.Parallel()
	w := newPlayedWorld(t, nil)
	w.openWith(map[string]string{"cleanup.policy": "compact"})
	w.settled()
	w.stop()
	w.write(1, 0)
	w.commit(1, samples.End(1, partlog.Abort, tpA))
	filler, err := partlog.Position{Flat: true}.NewFiller(tpA.Topic, 2)
	if err != nil {
		t.Fatal(err)
	}
	w.played.do(func() {
		w.played.log("a", 0).execute(broker.Append{Head: [kafkawire.BatchHeaderLen]byte(filler.Batch), Body: filler.Batch[kafkawire.BatchHeaderLen:]})
	})
	w.start()
	w.servesAll()
	if log := w.played.batches("a", 0); len(log) != 3 || !log[1].IsTransactional() || log[1].Count() != 1 || !log[2].IsControl() {
		t.Errorf("the broker has %d batches", len(log))
	}
}

func TestAwaitMarkers(t *testing.T) {
	t.Parallel()
	w, _ := newFlatWorld(t, nil)
	w.start()
	w.servesAll()
	await := func(limit time.Duration, away bool) error {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		return w.applier.AwaitMarkers(ctx, func(uint32) bool { return away })
	}
	reports, stop := context.WithCancel(t.Context())
	defer stop()
	go func() {
		for watch.Pause(reports, time.Millisecond) {
			w.applier.NoteLeaderApplied(1, 0)
		}
	}()
	if await(200*time.Millisecond, false) == nil || await(testWait, true) != nil {
		t.Error("an open transaction must count, in the groups that this node holds")
	}
	w.played.markersMeet(slices.Repeat([]outcome{failed}, 1000)...)
	w.endTransaction(1)
	if await(200*time.Millisecond, false) == nil {
		t.Error("it does not wait for the broker")
	}
	w.played.markersMeet()
	if err := await(testWait, false); err != nil {
		t.Error(err)
	}
}
