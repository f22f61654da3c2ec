package apply

import (
	"context"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// slowSettings is a broker that takes settings when the test lets it.
type slowSettings struct {
	Broker
	held           atomic.Bool
	asked, release chan struct{}
	refuses        atomic.Bool // DeleteRecords
}

func (b *slowSettings) EnsureTopicConfig(ctx context.Context, name string, config map[string]string) (bool, error) {
	if b.held.CompareAndSwap(true, false) {
		close(b.asked)
		<-b.release
	}
	return b.Broker.EnsureTopicConfig(ctx, name, config)
}

func (b *slowSettings) DeleteRecords(ctx context.Context, topic string, partition int32, offset int64) (int64, error) {
	if b.refuses.Load() {
		return 0, broker.ErrPolicy
	}
	return b.Broker.DeleteRecords(ctx, topic, partition, offset)
}

// withSlowSettings restarts the applier before such a broker.
func (w *world) withSlowSettings() *slowSettings {
	b := &slowSettings{asked: make(chan struct{}), release: make(chan struct{})}
	edit := w.edit
	w.edit = func(a *wired) {
		edit(a)
		b.Broker, a.cfg.Broker = a.cfg.Broker, b
	}
	w.restart()
	return b
}

// A broker that still compacts gets no record that was written after the policy became delete.
func TestRecordsWaitForTheSettingsBeforeThem(t *testing.T) {
	w := newTrustingWorld(t, 1, nil)
	b := w.withSlowSettings()
	w.openWith(map[string]string{"cleanup.policy": "compact"})
	w.open(1, 2, "b", 0)
	w.send(tpA, 2)
	w.settled()
	before := w.end(tpA)
	b.held.Store(true)
	w.setConfig(1, 1, map[string]string{"cleanup.policy": "delete"}, 1)
	w.send(tpA, 2)
	<-b.asked
	other := fsm.TP{Topic: 2}
	for range 20 { // so that the first lane has had its turn
		w.send(other, 1)
		if err := w.visible(other, w.end(other)); err != nil {
			t.Error(err)
		}
	}
	if _, end, err := w.local.LogEnd(t.Context(), "a", 0); err != nil || end != before {
		t.Errorf("before the settings, the broker's log has grown from %d to %d: %v", before, end, err)
	}
	close(b.release)
	w.settled()
}

// A deletion that the broker refuses stops nothing, and is not forgotten.
func TestRefusedDeletionIsRepeated(t *testing.T) {
	w, _ := newScrubbed(t, 1, nil)
	b := w.withSlowSettings()
	b.refuses.Store(true)
	w.open(1, 1, "a", 0)
	w.send(tpA, 8)
	w.deleteBelow(tpA, 5)
	started := make(chan error, 1)
	w.settled()
	w.applier.WhenStarted(tpA, 5, func(err error) { started <- err })
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	b.refuses.Store(false)
	w.startsAt(5)
}

func TestBrokerThatDeletedByItself(t *testing.T) {
	w, _ := newScrubbed(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 12)
	w.settled()
	reported := func(start int64, ready bool) {
		t.Helper()
		w.await("the log start is reported", func() bool {
			w.applier.NoteLeaderApplied(1, w.heads[1].Index)
			return maps.Equal(w.applier.StartsAhead(), map[fsm.TP]int64{tpA: start})
		})
		if troubled := w.applier.Status(1).Offline; w.applier.Ready(tpA, 0) != ready || ready != (len(troubled) == 0) {
			t.Fatalf("ready is not %t: %+v", ready, troubled)
		}
	}
	deleteOnTheBroker := func(start int64) {
		t.Helper()
		if err := w.broker.cluster.DeleteRecords("a", 0, start); err != nil {
			t.Fatal(err)
		}
	}
	deleteOnTheBroker(3)
	reported(3, true) // by the scrub
	w.restart()
	reported(3, false)
	w.deleteBelow(tpA, 3)
	w.await("a committed log start ends the doubt", func() bool { return w.applier.Ready(tpA, 0) && len(w.applier.StartsAhead()) == 0 })

	w.stop()
	deleteOnTheBroker(6)
	w.start()
	reported(6, false)
	w.applier.AcceptStart(tpA)
	reported(6, true)
	w.applier.QuarantineStart(tpA, 6, "for the test")
	w.wantQuarantine(tpA, "for the test")
}

// judgingFetcher copies over a gap, and gives the verdicts of the test.
type judgingFetcher struct {
	*peerBroker
	asked    chan struct{}
	verdicts chan error
}

func (c *judgingFetcher) ProveKeys(ctx context.Context, _ repair.CopyTarget) error {
	watch.Signal(c.asked)
	select {
	case err := <-c.verdicts:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// A copy with a gap is not served before its keys are compared, whatever restarts in between.
func TestCopyWithAHoleWaitsForItsKeys(t *testing.T) {
	for _, verdict := range []error{nil, repair.Quarantinef("it missed a tombstone")} {
		w := newTrustingWorld(t, 1, nil)
		c := &judgingFetcher{&peerBroker{w: w}, make(chan struct{}, 1), make(chan error)}
		w.edit = func(a *wired) { quickly(a); a.fetcher = c }
		w.restart()
		w.openWith(map[string]string{"cleanup.policy": "compact"})
		w.send(tpA, 4)
		w.settled()
		if err := (repairLane{w.applier.lane(tpA)}).NoteGap(); err != nil {
			t.Fatal(err)
		}
		<-c.asked
		w.restart()
		<-c.asked
		if troubled := w.applier.Status(1).Offline; w.applier.Ready(tpA, 0) || len(troubled) != 1 || !strings.Contains(troubled[0].Reason, "keys") {
			t.Fatalf("during the comparison: %+v", troubled)
		}
		c.verdicts <- verdict
		if verdict != nil {
			w.wantQuarantine(tpA, "missed a tombstone")
			continue
		}
		w.settled()
		w.restart()
		w.settled() // nobody gives another verdict
	}
}

// While the broker may delete everything of a topic, the topic has no records and gets none.
func TestEmptiedTopicIsFreed(t *testing.T) {
	t.Parallel()
	w := newTrustingWorld(t, 1, nil)
	w.open(1, 1, "a", 0, 1)
	free := func(within time.Duration, want string) {
		t.Helper()
		if err := w.applier.FreeEmptied(t.Context(), 1, w.end(tpA)+w.end(tpB), within); err != nil {
			t.Fatal(err)
		}
		if got, err := w.local.TopicConfig(t.Context(), "a"); err != nil || got["retention.bytes"] != want {
			t.Fatalf("retention.bytes=%s, want %s: %v", got["retention.bytes"], want, err)
		}
	}
	empty := func(tp fsm.TP) {
		t.Helper()
		w.deleteBelow(tp, w.end(tp))
		started := make(chan error, 1)
		w.applier.WhenStarted(tp, w.end(tp), func(err error) { started <- err })
		if err := <-started; err != nil {
			t.Fatal(err)
		}
	}
	write := func(tp fsm.TP) {
		t.Helper()
		w.send(tp, 1)
		if err := w.visible(tp, w.end(tp)); err != nil {
			t.Fatal(err)
		}
		free(time.Hour, "-1")
	}
	write(tpA)
	write(tpB)
	empty(tpA)
	free(time.Hour, "-1")
	empty(tpB)
	free(time.Hour, "0")
	if r := w.local.rawAppend(t, "a", 0, makeBatch(1, 5, 1)); r.Code == 0 {
		t.Fatal("the broker acknowledges a record that it is about to delete")
	}
	write(tpA)

	empty(tpA)
	free(time.Hour, "0")
	w.restart()
	write(tpB)

	empty(tpB)
	if err := w.applier.FreeEmptied(t.Context(), 1, w.end(tpA)+w.end(tpB), 0); err != nil {
		t.Fatal(err)
	}
	w.await("the end", func() bool { return w.applier.topics.SettingsAwaited(1) == nil })
	w.brokerSays("retention.bytes", "-1")
}
