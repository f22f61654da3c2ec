package apply

import (
	"encoding/binary"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/stale"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/samples"
	"lockstep/kafkawire"
)

// checkpointing is for a world whose checkpoint moves at once, and that has a peer.
func checkpointing(w *world, c *Config) {
	trusting(c)
	w.edit, w.peer = quickly, &peerBroker{w: w}
}

// forgetOpen ends all transactions without a marker, as kfake does after a crash.
func (l *playedLog) forgetOpen() {
	for _, p := range l.producers {
		p.open = -1
	}
}

// The broker has the right batches and other open transactions.
func TestWrongStableOffset(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		edit  func(*world, *Config)
		again func(w *world)
	}{
		"the connection is lost":        {nil, func(w *world) { w.played.do(w.played.cut) }},
		"the node reads the log again":  {nil, (*world).restart},
		"it begins with the checkpoint": {checkpointing, (*world).restart},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := openTransaction(t, c.edit)
			w.send(tpA, 1)
			w.settled()
			if c.edit != nil {
				w.based(1)
			}
			c.again(w)
			w.settled()
			w.played.do(w.played.log("a", 0).forgetOpen)
			c.again(w)
			w.wantQuarantine(tpA, "stable offset is 11 at log end offset 11, but the committed one is 6")
			if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); err != nil {
				t.Fatal(err)
			}
			w.await("it is back", func() bool { return w.applier.Ready(tpA, w.end(tpA)) })
			w.settled()
		})
	}
}

// A copy that ends with other open transactions is never served.
func TestWrongStableOffsetAfterACopy(t *testing.T) {
	t.Parallel()
	w := openTransaction(t, checkpointing)
	w.send(tpA, 2)
	w.settled()
	w.based(1)
	w.stop()
	w.played.do(func() {
		w.played.crash(1)
		w.played.log("a", 0).forgetOpen()
	})
	w.start()
	w.wantQuarantine(tpA, "stable offset")
}

// Below its log start a broker may know less of a transaction, but it may keep none open that has ended.
func TestStableOffsetBelowTheLogStart(t *testing.T) {
	t.Parallel()
	w := openTransaction(t, nil)
	w.send(tpA, 2)
	w.commit(1, fsm.Control(fsm.KindLogStart, fsm.LogStart{TP: tpA, Offset: 9}))
	w.await("records are deleted", func() bool {
		start, _, _ := w.played.LogEnd(t.Context(), "a", 0)
		return start == 9
	})
	w.restart()
	w.settled()
	w.played.do(w.played.log("a", 0).forgetOpen)
	w.restart()
	w.settled()
	w.endTransaction(1)
	w.settled()
	w.played.do(func() { w.played.log("a", 0).producers[samples.Transaction(1).Producer].open = 6 })
	w.restart()
	w.wantQuarantine(tpA, "stable offset is 9")
}

func TestNoStableOffsetWithoutTransactions(t *testing.T) {
	t.Parallel()
	w := newPlayedWorld(t, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	w.restart()
	w.settled()
	w.played.do(func() {
		if w.played.asked > 0 {
			t.Errorf("the stable offset was read %d times", w.played.asked)
		}
	})
}

// A lane that connects compares a last marker by its transaction and its outcome.
func TestLastBatchIsAMarker(t *testing.T) {
	t.Parallel()
	const length, epoch, count, outcome = 8, 51, 57, kafkawire.BatchHeaderLen + 8
	emptied := func(b kafkawire.Batch) kafkawire.Batch {
		binary.BigEndian.PutUint32(b[length:], kafkawire.BatchHeaderLen-12)
		binary.BigEndian.PutUint32(b[count:], 0)
		return seal(b[:kafkawire.BatchHeaderLen])
	}
	for name, c := range map[string]struct {
		policy string
		change func(kafkawire.Batch) kafkawire.Batch
		words  string // empty: it is right
	}{
		"of another attempt":      {"delete", func(b kafkawire.Batch) kafkawire.Batch { b[epoch+1]--; return seal(b) }, ""},
		"emptied by the cleaner":  {"compact", emptied, ""},
		"emptied, with no reason": {"delete", emptied, "says undecided"},
		"of another turn":         {"compact", func(b kafkawire.Batch) kafkawire.Batch { b[epoch]++; return seal(b) }, "turn 32"},
		"with another outcome":    {"compact", func(b kafkawire.Batch) kafkawire.Batch { b[outcome] = 0; return seal(b) }, "says abort"},
		"damaged":                 {"delete", func(b kafkawire.Batch) kafkawire.Batch { b[coordinatorEpochAt]++; return b }, "corrupt"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newPlayedWorld(t, nil)
			w.openWith(map[string]string{"cleanup.policy": c.policy})
			w.write(1, 0)
			w.endTransaction(1)
			w.settled()
			w.stop()
			w.played.do(func() {
				last := &w.played.log("a", 0).batches[1]
				*last = c.change(*last)
			})
			w.start()
			if c.words != "" {
				w.wantQuarantine(tpA, c.words)
			} else if err := w.visible(tpA, w.end(tpA)); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A broker that failed the examination gets nothing of a partition with transactions, and serves
// the others. One that is not examined yet is not suspected.
func TestBrokerThatCannotHoldTransactions(t *testing.T) {
	t.Parallel()
	var found watch.Value[broker.TransactionSupport]
	w := openTransaction(t, func(_ *world, c *Config) { c.Transactions = &found })
	found.Set(broker.TransactionSupport{Examined: true, Reason: "it writes a marker twice"})
	w.offlineFor("cannot hold them: it writes a marker twice; next: " + adviceTxnUnsupported)
	w.endTransaction(1)
	for range 2 {
		w.send(tpB, 2)
		if err := w.visible(tpB, w.end(tpB)); err != nil {
			t.Fatal(err)
		}
		w.offlineFor("cannot hold them")
		if w.applier.Ready(tpA, 0) {
			t.Error("the partition is served")
		}
		f := w.applier.feeders[1]
		w.await("its entries may be given up", func() bool {
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.stalled(f.cursor, true)
		})
		w.restart()
	}
	w.wantAttempts()
	found.Set(broker.TransactionSupport{Examined: true, Able: true})
	w.settled()
}

// A data_dir is found to be old also if the broker has only transactions beyond it.
func TestAheadByTransactions(t *testing.T) {
	t.Parallel()
	w := newPlayedWorld(t, nil)
	none := w.states(t)
	w.open(1, 1, "a", 0)
	var olds [][]*fsm.Group
	for _, cmd := range []fsm.Command{samples.InTransaction(t, tpA, 1, 0), w.appendCmd(tpA, 2, 9), samples.InTransaction(t, tpA, 1, 1),
		samples.End(1, partlog.Commit, tpA), samples.InTransaction(t, tpA, 2, 0), samples.End(2, partlog.Abort, tpA)} {
		olds = append(olds, w.states(t))
		w.commit(1, cmd)
	}
	w.settled()
	ask := func(what string, states []*fsm.Group, old bool) {
		t.Helper()
		if got, err := stale.Ahead(t.Context(), w.played, states); err != nil || (got != "") != old {
			t.Errorf("%s at offset %d: %q, %v", what, states[0].Partitions[tpA].NextOffset, got, err)
		}
	}
	ask("the newest log", w.states(t), false)
	for _, states := range olds {
		ask("an old log", states, true)
	}
	olds[0][0].Topics[1].Recreated = true
	ask("an earlier topic of that name", olds[0], false)
	p := olds[4][0].Partitions[tpA]
	p.Epoch, p.EpochStart = 1, p.NextOffset
	ask("what a recovery gave up", olds[4], false)
	if got, err := stale.Newer(t.Context(), w.played, none); err != nil || !strings.Contains(got, "a-0") {
		t.Errorf("before the topic: %q, %v", got, err)
	}
	if got, err := stale.Newer(t.Context(), w.played, w.states(t)); err != nil || got != "" {
		t.Errorf("the newest log: %q, %v", got, err)
	}
}
