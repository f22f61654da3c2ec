package apply

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
)

// newScrubbed returns a world whose logs are scrubbed all the time.
func newScrubbed(t *testing.T, groups uint32, edit func(*Config)) (*world, *weakBroker) {
	w, weak := &world{}, &weakBroker{}
	w.edit = func(a *wired) {
		a.ScrubWith(repair.ScrubConfig{Broker: weak, Interval: 100 * time.Millisecond})
		a.after.excess = 0
	}
	w.setUp(t, groups, func(c *Config) {
		weak.local = w.local
		c.Broker = weak
		if edit != nil {
			edit(c)
		}
	})
	return w, weak
}

// openWith opens partition 0 of topic 1 with settings.
func (w *world) openWith(config map[string]string) {
	w.t.Helper()
	w.level++
	w.names[1], w.groups[tpA] = "a", 1
	w.commit(1, fsm.Control(fsm.KindOpen, fsm.Open{CatalogIndex: w.level, Topic: 1, Name: "a", Total: 1, Partitions: []int32{0}, Config: config}))
}

// scrubbed waits until the scrub has read all logs once more.
func (w *world) scrubbed() {
	w.t.Helper()
	now := time.Now()
	for _, tp := range w.partitions() {
		w.await(tp.String()+" is read through", func() bool {
			l := w.applier.lane(tp)
			if l == nil {
				return false
			}
			to, at := w.applier.scrubber.Proved(repairLane{l})
			return at.After(now) && to == w.end(tp)
		})
	}
}

// The scrub finds every fault of an idle log, reports what and where, and the other partitions
// continue.
func TestScrubFinds(t *testing.T) {
	at := func(offset int64, edit func(b kafkawire.Batch) kafkawire.Batch) func(*world, *weakBroker) {
		return func(_ *world, weak *weakBroker) {
			weak.set(func() {
				weak.batch = func(b kafkawire.Batch) kafkawire.Batch {
					if b.BaseOffset() == offset {
						return edit(b)
					}
					return b
				}
			})
		}
	}
	cases := map[string]struct {
		lie   func(w *world, weak *weakBroker)
		words string
	}{
		"a flipped bit":         {at(3, func(b kafkawire.Batch) kafkawire.Batch { b[len(b)-3] ^= 4; return b }), "corrupt: offset 3: the batch there has a wrong checksum"},
		"other bytes":           {at(3, func(b kafkawire.Batch) kafkawire.Batch { b[len(b)-3] ^= 4; return seal(b) }), "divergent: offset 0: something between there and offset 15"},
		"another last batch":    {at(12, func(b kafkawire.Batch) kafkawire.Batch { b[len(b)-3] ^= 4; return seal(b) }), "divergent: offset 12: the last batch there"},
		"another writer":        {at(3, func(b kafkawire.Batch) kafkawire.Batch { b[50] ^= 1; return seal(b) }), "foreign-write: offset 3"},
		"a hole":                {at(3, func(b kafkawire.Batch) kafkawire.Batch { return nil }), "divergent: offset 3: there is no batch: the next one is at offset 6"},
		"another length":        {at(3, func(b kafkawire.Batch) kafkawire.Batch { b[11] = 1; return b }), "corrupt: offset 3: the bytes there are not a valid batch"},
		"a batch in a batch":    {at(3, func(b kafkawire.Batch) kafkawire.Batch { b[7] = 2; return b }), "divergent: offset 3: the previous batch ends there, but the next batch begins earlier, at offset 2"},
		"fewer offsets":         {at(3, func(b kafkawire.Batch) kafkawire.Batch { b[26]--; return seal(b) }), "divergent: offset"},
		"a number out of order": {at(3, func(b kafkawire.Batch) kafkawire.Batch { b[56]++; return seal(b) }), "divergent: offset 3: the batch there has sequence 4"},
		"nothing at all": {func(_ *world, weak *weakBroker) {
			weak.set(func() { weak.batch = func(kafkawire.Batch) kafkawire.Batch { return nil } })
		}, "divergent: offset 0: there is no batch"},
		"a foreign write": {func(w *world, _ *weakBroker) { w.local.rawAppend(w.t, "a", 0, makeBatch(2, 5, 1)) },
			"foreign-write: offset 15: the batch there was written by producer -1"},
		"more than was committed": {func(w *world, _ *weakBroker) {
			w.local.rawAppend(w.t, "a", 0, wiretest.WithProducer(makeBatch(1, 9, 200), partlog.ProducerID(1), 0, 15))
		}, "too-long: offset 15: the broker's log ends at offset 16, but only 15 offsets were ever committed"},
		"offsets that hold nothing": {func(w *world, weak *weakBroker) {
			weak.set(func() { weak.ends = func(start, end int64) (int64, int64) { return start, end + 2 } })
		}, "too-long: offset 15: the broker's log ends at offset 17"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, weak := newScrubbed(t, 2, nil)
			w.openWith(map[string]string{"retention.ms": "-1", "retention.bytes": "-1"})
			w.open(2, 2, "b", 0)
			for range 5 { // at offsets 0, 3, 6, 9 and 12
				w.commit(1, w.appendCmd(tpA, 3, 10))
			}
			w.send(fsm.TP{Topic: 2}, 4)
			w.settled()
			c.lie(w, weak)
			w.wantQuarantine(tpA, c.words)
			reason := w.quarantined(tpA)
			if repair.CauseOf(reason) == "" || w.applier.Metrics().Quarantines[repair.CauseOf(reason)] != 1 {
				t.Errorf("counted as %v, found %q", w.applier.Metrics().Quarantines, reason)
			}
			if s := w.applier.Scrub(); s.Findings != 1 || !strings.Contains(s.LastFinding, "a/0: ") {
				t.Errorf("status %+v", s)
			}
			weak.set(func() { weak.batch = nil })
			w.send(fsm.TP{Topic: 2}, 3)
			if err := w.visible(fsm.TP{Topic: 2}, w.end(fsm.TP{Topic: 2})); err != nil {
				t.Error(err)
			}
		})
	}
}

// If the broker lacks an acknowledged batch, it gets the batch again, even if the partition is
// idle.
func TestScrubFindsLostBatches(t *testing.T) {
	w, weak := newScrubbed(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 4)
	w.settled()
	end := w.end(tpA)
	weak.set(func() {
		weak.drop = func(broker.Append) *broker.Result { weak.drop = nil; return &broker.Result{BaseOffset: end} }
	})
	w.send(tpA, 1)
	if err := w.visible(tpA, end+1); err != nil { // the broker acknowledged it
		t.Fatal(err)
	}
	w.await("the broker has it", func() bool {
		_, got, err := w.local.Reader.LogEnd(t.Context(), "a", 0)
		return err == nil && got == w.end(tpA)
	})
	w.settled()
	if s := w.applier.Scrub(); s.Findings != 0 {
		t.Errorf("%+v", s)
	}
}

// A log that starts above 0 is compared by its checksums up to the first hash point, and by its
// hash after that.
func TestScrubFromAHashPoint(t *testing.T) {
	w, weak := newScrubbed(t, 1, nil)
	w.open(1, 1, "a", 0)
	for range 24 {
		w.commit(1, w.appendCmd(tpA, 1, 100<<10))
	}
	w.settled()
	marks := w.heads[1].Partitions[tpA].HashPoints
	if len(marks) != 2 || marks[0].Offset != 11 {
		t.Fatalf("checkpoints %+v", marks)
	}
	if err := w.broker.cluster.DeleteRecords("a", 0, 5); err != nil {
		t.Fatal(err)
	}
	w.scrubbed()
	weak.set(func() {
		weak.batch = func(b kafkawire.Batch) kafkawire.Batch {
			if b.BaseOffset() == 13 {
				b[len(b)-3] ^= 4
				return seal(b)
			}
			return b
		}
	})
	w.wantQuarantine(tpA, "divergent: offset 11: something between there and offset 22 is not what was committed")
}

// The scrub reports no fault while records come, retention deletes, the broker restarts, and
// the topic is deleted, created again and lost.
func TestScrubReportsNoFalseFindings(t *testing.T) {
	t.Parallel()
	w, _ := newScrubbed(t, 2, nil)
	w.open(1, 1, "a", 0, 1)
	w.open(2, 1, "a", 2)
	check := func(after string) {
		t.Helper()
		if s := w.applier.Scrub(); s.Findings > 0 {
			t.Fatalf("after %s: %+v", after, s)
		}
	}
	for round := range 3 {
		for range 40 {
			w.send(tpA, 2)
			w.send(tpC, 1)
		}
		w.scrubbed()
		check("appends")
		if err := w.broker.cluster.DeleteRecords("a", 0, w.end(tpA)-3-int64(round)); err != nil {
			t.Fatal(err)
		}
		w.send(tpA, 5)
		w.scrubbed()
		check("retention")
		w.broker.stop()
		w.send(tpA, 3)
		w.broker.start()
		w.send(tpB, 3)
		w.scrubbed()
		check("a restart of the broker")
		w.restart()
		w.scrubbed()
		check("a restart of the applier")
	}
	if err := w.local.DeleteTopic(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	w.scrubbed() // the scrub finds it missing, though the topic is idle
	recreate(w, 1, 2)
	w.send(newA, 10)
	w.send(newC, 12)
	w.scrubbed()
	check("all of it")
	w.settled()
}

// Compaction removes records from the middle, so the hash is not compared.
func TestScrubOfACompactedTopic(t *testing.T) {
	w, weak := newScrubbed(t, 1, nil)
	weak.set(func() {
		weak.batch = func(b kafkawire.Batch) kafkawire.Batch {
			if o := b.BaseOffset(); o == 0 || o == 2 || o == 3 {
				return nil
			}
			return b
		}
	})
	w.openWith(map[string]string{"cleanup.policy": "compact"})
	for range 8 {
		w.commit(1, w.appendCmd(tpA, 1, 10))
	}
	w.scrubbed()
	if s := w.applier.Scrub(); s.Findings > 0 || !w.applier.Ready(tpA, 8) {
		t.Fatalf("%+v", s)
	}
	weak.set(func() {
		weak.batch = func(b kafkawire.Batch) kafkawire.Batch {
			if b.BaseOffset() == 4 {
				b[len(b)-1] ^= 1
			}
			return b
		}
	})
	w.wantQuarantine(tpA, "corrupt: offset 4")
}

// Verified reads at once, and reports partitions that are not served.
func TestVerified(t *testing.T) {
	w, weak := newScrubbed(t, 2, nil)
	w.restartWith(func(a *wired) { a.ScrubWith(repair.ScrubConfig{Broker: weak}) })
	w.open(1, 1, "a", 0, 1)
	w.open(2, 1, "a", 2)
	w.send(tpA, 9)
	w.send(tpC, 4)
	w.settled()
	proofs := w.applier.Verified(t.Context(), 1)
	if len(proofs) != 3 {
		t.Fatalf("%+v", proofs)
	}
	for i, p := range proofs {
		if tp := (fsm.TP{Topic: 1, Partition: int32(i)}); p.Partition != int32(i) || !p.Ready || p.Verified != w.end(tp) {
			t.Errorf("%+v, committed are %d", p, w.end(tp))
		}
	}
	weak.set(func() { weak.reads = 0 })
	w.send(tpA, 1)
	w.settled()
	if p := w.applier.Verified(t.Context(), 1)[0]; p.Verified != w.end(tpA) {
		t.Errorf("%+v", p)
	}
	weak.set(func() {
		if weak.reads != 1 {
			t.Errorf("%d reads for one batch", weak.reads)
		}
		weak.batch = func(b kafkawire.Batch) kafkawire.Batch { b[len(b)-3] ^= 4; return b }
	})
	w.send(tpC, 1)
	w.settled()
	ctx, cancel := context.WithTimeout(t.Context(), testWait)
	defer cancel()
	if p := w.applier.Verified(ctx, 1); p[2].Ready || !strings.Contains(p[2].Reason, "corrupt") || !p[1].Ready {
		t.Errorf("%+v", p)
	}
	if p := w.applier.Verified(t.Context(), 7); len(p) != 0 {
		t.Errorf("a topic that is not there: %+v", p)
	}
}

// restartWith restarts with another edit of the applier.
func (w *world) restartWith(edit func(*wired)) {
	w.t.Helper()
	w.stop()
	w.edit = edit
	w.start()
}

// A quarantine survives a restart, and an operator can end it.
func TestQuarantineIsDurable(t *testing.T) {
	w, weak := newScrubbed(t, 1, nil)
	w.open(1, 1, "a", 0, 1)
	w.send(tpA, 4)
	w.settled()
	if err := w.applier.Release(tpA); !errors.Is(err, rebuild.ErrNotQuarantined) {
		t.Errorf("released what is not quarantined: %v", err)
	}
	weak.set(func() {
		weak.batch = func(b kafkawire.Batch) kafkawire.Batch {
			if b.BaseOffset() == 1 {
				b[len(b)-3] ^= 4
			}
			return b
		}
	})
	w.wantQuarantine(tpA, "corrupt")
	weak.set(func() { weak.batch = nil })
	for range 2 {
		w.restart()
		w.send(tpA, 1)
		w.send(tpB, 1)
		w.wantQuarantine(tpA, "corrupt")
		if err := w.visible(tpB, w.end(tpB)); err != nil {
			t.Fatal(err)
		}
		if n := w.applier.Metrics().Quarantines[repair.CauseCorrupt]; n != 0 {
			t.Errorf("a quarantine of before counts %d times", n)
		}
	}
	if err := w.applier.Release(tpA); err != nil {
		t.Fatal(err)
	}
	w.await("the partition is back", func() bool { return w.applier.Ready(tpA, w.end(tpA)) })
	w.settled()
	w.restart()
	w.settled()
}

// The brokers' log.retention.bytes also shortens a topic that has no limit in time.
func TestScrubAllowsDefaultRetention(t *testing.T) {
	w, _ := newScrubbed(t, 1, nil)
	scrubbed := w.edit
	w.restartWith(func(a *wired) {
		scrubbed(a)
		a.awaitDefaults = true
	})
	defaults := map[string]string{"cleanup.policy": "delete", "retention.bytes": "1000000"}
	w.applier.topics.SetDefaults(defaults, defaults)
	w.openWith(map[string]string{"retention.ms": "-1"})
	w.send(tpA, 9)
	w.settled()
	if err := w.broker.cluster.DeleteRecords("a", 0, 5); err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	w.await("a proof or a finding", func() bool {
		_, at := w.applier.scrubber.Proved(repairLane{w.applier.lane(tpA)})
		return at.After(now) || w.applier.Scrub().Findings > 0
	})
	if s := w.applier.Scrub(); s.Findings > 0 {
		t.Error(s.LastFinding)
	}
}
