package apply

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// brokenAdmin is a broker that fails to create and delete topics.
type brokenAdmin struct {
	*local
	fail map[string]int // calls that fail: "delete", "create"; "deleted", "created": after they were executed
}

var errBroken = errors.New("broken on purpose")

func (b *brokenAdmin) failed(what string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.fail[what] > 0 {
		b.fail[what]--
		return errBroken
	}
	return nil
}

func (b *brokenAdmin) DeleteTopic(ctx context.Context, name string) error {
	if err := b.failed("delete"); err != nil {
		return err
	}
	return errors.Join(b.local.DeleteTopic(ctx, name), b.failed("deleted"))
}

func (b *brokenAdmin) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	if err := b.failed("create"); err != nil {
		return broker.TopicInfo{}, err
	}
	info, err := b.local.CreateTopic(ctx, name, partitions, config)
	return info, errors.Join(err, b.failed("created"))
}

// quarantinedWorld has a topic of three partitions in two groups, of which the
// first is quarantined.
func quarantinedWorld(t *testing.T) (*world, *brokenAdmin) {
	t.Helper()
	w, broken := &world{}, &brokenAdmin{fail: make(map[string]int)}
	w.edit = quickly
	w.setUp(t, 2, func(c *Config) {
		trusting(c)
		broken.local = w.local
		c.Broker = broken
	})
	w.peer = &peerBroker{w: w}
	w.restart()
	w.open(1, 1, "a", 0, 1)
	w.open(2, 1, "a", 2)
	w.send(tpA, 10)
	w.send(tpB, 5)
	w.send(tpC, 5)
	w.settled()
	w.based(1)
	w.based(2)
	if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); !errors.Is(err, rebuild.ErrNotQuarantined) {
		t.Errorf("rebuilt what is whole: %v", err)
	}
	w.applier.lane(tpA).startQuarantine(repair.CauseCorrupt.Reasonf("offset 3: a flipped bit"))
	w.wantQuarantine(tpA, "corrupt: offset 3")
	return w, broken
}

func (w *world) uuid(name string) [16]byte {
	w.t.Helper()
	info, err := w.local.Admin.Topic(w.t.Context(), name)
	if err != nil {
		w.t.Fatal(err)
	}
	return info.UUID
}

// back waits until a quarantined partition is served again.
func (w *world) back(tp fsm.TP) {
	w.t.Helper()
	w.await(tp.String()+" is back", func() bool { return w.applier.Ready(tp, w.end(tp)) })
}

// A rebuild creates the whole topic again and copies it. No lane serves less
// meanwhile, and a restart finds nothing wrong any more.
func TestRebuild(t *testing.T) {
	w, _ := quarantinedWorld(t)
	if d := w.applier.Damaged(); len(d) != 1 || d[0].Topic != 1 || d[0].Name != "a" || len(d[0].Partitions) != 1 || d[0].Begun {
		t.Errorf("damage %+v", d)
	}
	old := w.uuid("a")
	full := map[int32]int64{0: w.end(tpA), 1: w.end(tpB), 2: w.end(tpC)}
	w.local.setOutcome(func(a broker.Append) outcome {
		missing := int64(kafkawire.Batch(a.Head[:]).BaseSequence()) < full[a.Partition]
		if missing && w.applier.Ready(fsm.TP{Topic: 1, Partition: a.Partition}, 0) {
			t.Errorf("partition %d is being copied, and ready", a.Partition)
		}
		return pass
	})
	w.send(tpA, 2) // what comes in the meantime is not lost
	if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); err != nil {
		t.Fatal(err)
	}
	w.send(tpA, 2)
	w.back(tpA)
	w.local.setOutcome(nil)
	w.settled()
	if w.uuid("a") == old {
		t.Error("the old topic is still there")
	}
	if d := w.applier.Damaged(); len(d) > 0 {
		t.Errorf("damage %+v", d)
	}
	w.restart()
	w.settled()
	if err := w.applier.Rebuild(t.Context(), 7, rebuild.Options{}); !errors.Is(err, rebuild.ErrNotOpen) {
		t.Errorf("a topic that is not there: %v", err)
	}
}

// A backup from before a rebuild has the topic under its earlier id. That is no foreign topic.
func TestBackupFromBeforeARebuild(t *testing.T) {
	w, _ := quarantinedWorld(t)
	w.stop()
	restore := w.broker.saved()
	w.start()
	for _, words := range []string{"", "corrupt: offset 3"} {
		w.wantQuarantine(tpA, words)
		if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); err != nil {
			t.Fatal(err)
		}
		w.back(tpA)
		w.settled()
		w.stop()
		w.broker.stop()
		restore()
		w.broker.start()
		w.start()
	}
}

// Wherever a rebuild is interrupted, it is done again: after the same process's
// error, or after a restart.
func TestRebuildIsDoneAgain(t *testing.T) {
	for _, at := range []string{"delete", "deleted", "create", "created"} {
		for _, restarted := range []bool{false, true} {
			t.Run(at+map[bool]string{true: ", and the proxy restarts"}[restarted], func(t *testing.T) {
				t.Parallel()
				w, broken := quarantinedWorld(t)
				broken.mu.Lock()
				broken.fail[at] = 1
				broken.mu.Unlock()
				if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); !errors.Is(err, errBroken) {
					t.Fatalf("got %v", err)
				}
				if restarted {
					w.restart()
					w.dealt(1)
				}
				if d := w.applier.Damaged(); len(d) != 1 || !d[0].Begun {
					t.Errorf("damage %+v", d)
				}
				if w.applier.Ready(tpA, 0) {
					t.Error("a quarantined partition is ready")
				}
				w.send(tpA, 3)
				if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); err != nil {
					t.Fatal(err)
				}
				w.back(tpA)
				w.settled()
				if d := w.applier.Damaged(); len(d) > 0 {
					t.Errorf("damage %+v", d)
				}
			})
		}
	}
}

// A topic that another program made, and that holds records, is not deleted but
// by force.
func TestRebuildLeavesForeignTopics(t *testing.T) {
	w, _ := quarantinedWorld(t)
	w.stop()
	if err := w.local.Admin.DeleteTopic(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	if _, err := w.local.Admin.CreateTopic(t.Context(), "a", 3, nil); err != nil {
		t.Fatal(err)
	}
	w.local.rawAppend(t, "a", 1, makeBatch(1, 5, 1))
	w.start()
	w.wantQuarantine(tpB, "foreign-write: the broker already has a topic")
	theirs := w.uuid("a")
	if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); !errors.Is(err, topics.ErrNotOurs) {
		t.Fatalf("got %v", err)
	}
	if w.uuid("a") != theirs || w.applier.Damaged()[0].Begun {
		t.Fatal("it was touched")
	}
	if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{Force: true}); err != nil {
		t.Fatal(err)
	}
	for _, tp := range w.partitions() {
		w.back(tp)
	}
	w.settled()
}

// A topic that ends while it is quarantined takes its quarantine along.
func TestQuarantineEndsWithItsTopic(t *testing.T) {
	w, _ := quarantinedWorld(t)
	w.closeTopic(1, 1)
	w.closeTopic(2, 1)
	w.open(1, 2, "a", 0)
	w.send(newA, 3)
	w.settled()
	if d := w.applier.Damaged(); len(d) > 0 {
		t.Errorf("damage %+v", d)
	}
	w.restartWith(func(a *wired) {
		quickly(a)
		a.ScrubWith(repair.ScrubConfig{Broker: w.local, Interval: time.Second})
	})
	w.await("it is forgotten", func() bool { return len(w.applier.notes.Quarantines.OfTopic(1)) == 0 })
	w.settled()
}

// A node reports whether its broker has a batch, and keeps to that while a truncation is
// decided.
func TestBatchStatus(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0, 1)
	r, cure := w.poison(tpA, 2)
	at := func(offset int64, vote bool) string {
		return w.applier.BatchStatus(Batch{tpA, offset, r.Index}, map[bool]int32{true: 2}[vote])
	}
	l := w.applier.lane(tpA)
	w.await("a vote", func() bool { return at(r.Offset, true) == BatchRefused }) // unknown while it tries
	if at(r.Offset-1, false) != BatchPresent || at(r.Offset+1, false) != BatchUnknown {
		t.Error("what lies before and behind the refused batch")
	}
	if s := w.applier.BatchStatus(Batch{TP: fsm.TP{Topic: 9}}, 0); s != BatchUnknown {
		t.Errorf("a partition that is not here: %s", s)
	}
	// The broker would accept the batch now, but must not get it.
	cure()
	sent := make(chan struct{}, 100)
	w.local.setOutcome(func(a broker.Append) outcome {
		if a.Partition == 0 {
			sent <- struct{}{}
		}
		return pass
	})
	for range 20 {
		watch.Signal(l.requests.retryNow)
		w.send(tpB, 1)
		if err := w.visible(tpB, w.end(tpB)); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-sent:
		t.Fatal("it tried the batch again after it had pledged not to")
	default:
	}
	w.applier.ReleaseVote(tpA, 2)
	w.await("it tries again", func() bool { watch.Signal(l.requests.retryNow); return w.applier.Ready(tpA, w.end(tpA)) })
	if at(r.Offset, true) != BatchPresent {
		t.Error("it holds the batch now")
	}
	w.settled()
	l.startQuarantine("x")
	w.quarantined(tpA)
	if at(0, false) != BatchUnknown {
		t.Error("a quarantined copy says nothing")
	}
}

// A lane that is just trying its refused batch gives no truncation vote.
func TestNoPledgeWhileTrying(t *testing.T) {
	a := wire(Config{Logger: hclog.NewNullLogger()})
	l := &lane{tp: tpA}
	a.putLane(l)
	l.condition.state, l.refusal.current, l.requests.cancelAttempt = replicastate.Refused, &Refusal{Offset: 5}, func(error) {}
	five := Batch{tpA, 5, 0}
	if a.BatchStatus(five, 3) != BatchUnknown || l.refusal.votes.Pause() {
		t.Error("it pledged in the middle of a try")
	}
	if a.BatchStatus(five, 0) != BatchRefused || l.refusal.votes.Pause() {
		t.Error("a request without a vote")
	}
	l.requests.cancelAttempt = nil
	if a.BatchStatus(five, 3) != BatchRefused || !l.refusal.votes.Pause() {
		t.Error("it did not vote at rest")
	}
	a.ReleaseVote(tpA, 3)
	if l.refusal.votes.Pause() {
		t.Error("the vote was not given back")
	}
}

// After a truncation another batch has the offset, so the status depends on the entry.
func TestBatchStatusDependsOnTheEntry(t *testing.T) {
	a := wire(Config{Logger: hclog.NewNullLogger()})
	l := &lane{tp: tpA}
	l.progress.acked = 5
	a.putLane(l)
	l.condition.state, l.refusal.current = replicastate.Refused, &Refusal{TP: tpA, Offset: 5, Index: 30}
	old, present, unnamed := Batch{tpA, 5, 20}, Batch{tpA, 5, 30}, Batch{tpA, 5, 0}
	if got := a.BatchStatus(old, 0); got != BatchUnknown {
		t.Errorf("another batch is refused at that offset: %s", got)
	}
	if a.QuarantineRefused(old, "x") {
		t.Error("a copy is given up for a batch that is in no log any more")
	}
	for _, b := range []Batch{present, unnamed} {
		if got := a.BatchStatus(b, 0); got != BatchRefused {
			t.Errorf("%+v: %s", b, got)
		}
	}
	l.history.truncations, l.refusal.current, l.condition.state, l.progress.acked = backlog.Truncations{{Index: 25, Offset: 5}}, nil, replicastate.Ready, 6
	for b, want := range map[Batch]string{old: BatchUnknown, present: BatchPresent, unnamed: BatchPresent, {tpA, 4, 20}: BatchPresent} {
		if got := a.BatchStatus(b, 0); got != want {
			t.Errorf("after the cut %+v: %s, want %s", b, got, want)
		}
	}
}

// Only the node that asked for a truncation vote can end it.
func TestPledgesHaveOwners(t *testing.T) {
	a := wire(Config{Logger: hclog.NewNullLogger()})
	l := &lane{tp: tpA}
	l.condition.state, l.refusal.current = replicastate.Refused, &Refusal{TP: tpA, Offset: 5}
	a.putLane(l)
	for _, id := range []int32{1, 2} {
		a.BatchStatus(l.refusal.current.Batch(), id)
	}
	a.ReleaseVote(tpA, 3)
	a.ReleaseVote(tpA, 1)
	if !l.refusal.votes.Pause() {
		t.Error("node 2's vote was given back by others")
	}
	a.ReleaseVote(tpA, 2)
	if l.refusal.votes.Pause() {
		t.Error("a vote without an owner")
	}
}
