package apply

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
	"lockstep/internal/testkit/weakbroker"
	"lockstep/kafkawire"
)

// returnWorld is a node whose broker's files are swapped. Its scrub never runs, and would be far too slow.
type returnWorld struct {
	*world
	*twin
	reads *stalledReads
	alone atomic.Bool // no peer has anything
}

// stalledReads is the broker as the comparison reads it.
type stalledReads struct {
	weakBroker
	stalled atomic.Bool
}

func (s *stalledReads) Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) ([]byte, int64, error) {
	if s.stalled.Load() {
		return nil, 0, context.DeadlineExceeded
	}
	return s.weakBroker.Range(ctx, topic, partition, from, to, maxBytes)
}

func (r *returnWorld) Sources(tp fsm.TP) []int32 {
	if r.alone.Load() {
		return nil
	}
	return r.twin.Sources(tp)
}

func newReturnWorld(t *testing.T, weak ...weakbroker.Weakness) *returnWorld {
	t.Parallel()
	w := &world{weak: weak}
	r := &returnWorld{world: w, twin: &twin{w: w}, reads: new(stalledReads)}
	r.alone.Store(true)

	w.edit = func(a *wired) {
		quickly(a)
		a.CopyFrom(repair.CopyConfig{Peers: r, Broker: w.local})
		a.ScrubWith(repair.ScrubConfig{Broker: r.reads, BytesPerSecond: 1})
	}
	w.setUp(t, 1, func(c *Config) {
		trusting(c)
		r.reads.local = w.local
	})
	return r
}

// written gives topic "a" records that only the broker has, and returns its files.
func (r *returnWorld) written(config map[string]string) (volume func()) {
	r.openWith(config)
	r.send(tpA, 9)
	r.settled()
	r.based(1)
	return r.broker.saved()
}

// mount restarts the broker with other files.
func (r *returnWorld) mount(files func()) {
	r.broker.stop()
	files()
	r.broker.start()
	if len(r.weak) > 0 {
		repairLane{r.applier.lane(tpA)}.Reconnect("the weak broker's front keeps idle connections open")
	}
}

func (r *returnWorld) unmount() {
	r.mount(r.broker.wipe)
	r.awaitReason("the broker holds offsets up to 0")
}

// awaitReason waits until the partition is offline for a reason. Like the controller, it keeps calling ReleaseEmpty.
func (r *returnWorld) awaitReason(words string) {
	r.t.Helper()
	r.await(words, func() bool {
		offline := r.applier.Status(1).Offline
		if len(offline) > 0 && strings.Contains(offline[0].Reason, words) {
			return true
		}
		_ = r.applier.ReleaseEmpty(r.t.Context(), 1) // fails while the broker restarts
		return false
	})
}

// comparedAndServed checks that the partition is served after its comparison, and not before. The reads are stalled.
func (r *returnWorld) comparedAndServed() {
	r.t.Helper()
	r.awaitReason("being compared")
	if r.applier.Ready(tpA, 0) {
		r.t.Error("served before the comparison")
	}

	r.reads.stalled.Store(false)
	r.back(tpA)
}

// alterBatch makes the batch at offset 3 differ in a way that only a hash shows.
func (r *returnWorld) alterBatch() {
	r.reads.set(func() {
		r.reads.batch = func(b kafkawire.Batch) kafkawire.Batch {
			if b.BaseOffset() == 3 {
				b[len(b)-3] ^= 4
			}
			return seal(b)
		}
	})
}

func TestReturnedReplicaIsContinuedFromTheRaftLog(t *testing.T) {
	for name, c := range map[string]struct {
		config map[string]string
		weak   []weakbroker.Weakness
	}{
		"plain":        {},
		"compacted":    {config: map[string]string{"cleanup.policy": "compact"}},
		"no topic ids": {weak: []weakbroker.Weakness{weakbroker.NoTopicIDs}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReturnWorld(t, c.weak...)
			volume := r.written(c.config)
			r.unmount()
			r.send(tpA, 3)

			r.reads.stalled.Store(true)
			r.mount(volume)
			r.comparedAndServed()
			r.settled()
			r.paths(map[Path]uint64{PathQuarantine: 0})

			r.reads.stalled.Store(true) // once is enough
			r.restart()
			r.settled()
		})
	}
}

func TestReturnedReplicaCopiesOnlyWhatIsNew(t *testing.T) {
	r := newReturnWorld(t)
	volume := r.written(nil)
	r.unmount()
	r.alone.Store(false)
	r.open(1, 1, "a", 1)
	r.send(tpA, 2)
	r.settled()
	r.based(1)
	all := r.applier.CopyProgress().TotalBytes

	r.stop()
	r.mount(volume)
	r.world.start()
	r.settled()

	r.paths(map[Path]uint64{PathCopy: 1, PathWiped: 0, PathQuarantine: 0})
	if got := r.applier.CopyProgress().TotalBytes; got == 0 || got > all/2 {
		t.Errorf("copied %d bytes for 2 batches, and %d for 9", got, all)
	}
}

func TestReturnedReplicaThatWasAdopted(t *testing.T) {
	r := newReturnWorld(t)
	r.foreignTopic("a", 7)
	s := r.survey("a")
	r.openAdopted("a", &fsm.Adopted{Sources: []string{s.CopyID}, Partitions: s.Partitions})
	r.send(tpA, 2)
	r.back(tpA)
	volume := r.broker.saved()
	r.unmount()

	r.reads.stalled.Store(true)
	r.mount(volume)
	r.comparedAndServed()
}

// The checkpoint moves during the comparison, so producers of other partitions never wait for it.
func TestReturnedReplicaIsComparedAfterARestart(t *testing.T) {
	r := newReturnWorld(t)
	volume := r.written(nil)
	r.unmount()
	r.reads.stalled.Store(true)
	r.mount(volume)
	r.awaitReason("being compared")
	r.send(tpA, 2)
	r.based(1)

	r.restart()
	r.alterBatch()
	r.reads.stalled.Store(false)
	r.wantQuarantine(tpA, "its hash differs")
	r.staysQuarantined()
}

// The log takes several steps to read, and grows with every read.
func TestReturnedReplicaIsComparedWhileProducersWrite(t *testing.T) {
	r := newReturnWorld(t)
	r.openWith(nil)
	for range 20 {
		r.commit(1, r.appendCmd(tpA, 1, 500<<10))
	}
	r.settled()
	r.based(1)
	volume := r.broker.saved()
	r.unmount()

	read := 0
	r.reads.set(func() {
		r.reads.batch = func(b kafkawire.Batch) kafkawire.Batch {
			read++
			r.send(tpA, 2)
			return b
		}
	})
	r.mount(volume)
	r.await("it is served", func() bool { return r.applier.Ready(tpA, 20) })

	r.reads.set(func() {
		if read != 20 {
			t.Errorf("%d batches were compared, and 20 came back", read)
		}
	})
}

func (r *returnWorld) staysQuarantined() {
	r.t.Helper()
	before, _ := r.applier.notes.Quarantines.Get(tpA)
	r.releaseEmpty()
	if after, found := r.applier.notes.Quarantines.Get(tpA); !found || after != before {
		r.t.Errorf("the quarantine %+v became %+v", before, after)
	}
}

func TestReturnedReplicaWithForeignWrites(t *testing.T) {
	r := newReturnWorld(t)
	volume := r.written(nil)
	r.unmount()

	r.stop()
	r.mount(volume)
	r.foreignRecords("a", 2)
	r.world.start()

	r.wantQuarantine(tpA, "foreign-write: the broker's last batch")
	r.staysQuarantined()
}

// No hash would show what is wrong with a compacted log.
func TestReturnedReplicaKeepsItsQuarantine(t *testing.T) {
	r := newReturnWorld(t)
	volume := r.written(map[string]string{"cleanup.policy": "compact"})
	r.applier.lane(tpA).startQuarantine(repair.CauseOutdated.Reasonf("missed a tombstone"))
	r.quarantined(tpA)

	for range 2 {
		r.unmount()
		r.restart()
		r.mount(volume)
		r.wantQuarantine(tpA, "outdated: missed a tombstone")
		r.staysQuarantined()
	}
}

// slowDial holds back the first connection for appends.
type slowDial struct {
	Broker
	first func()
}

func (s slowDial) Session(ctx context.Context) (Session, error) {
	s.first()
	return s.Broker.Session(ctx)
}

func TestReplicaThatReturnsWhileTheLaneConnects(t *testing.T) {
	r := newReturnWorld(t)
	volume := r.written(map[string]string{"cleanup.policy": "compact"})
	r.applier.lane(tpA).startQuarantine(repair.CauseOutdated.Reasonf("missed a tombstone"))
	r.quarantined(tpA)
	r.unmount()

	dialing, mounted := make(chan struct{}), make(chan struct{})
	edit := r.edit
	r.edit = func(a *wired) {
		edit(a)
		a.cfg.Broker = slowDial{a.cfg.Broker, sync.OnceFunc(func() {
			close(dialing)
			<-mounted
		})}
	}
	r.restart()

	<-dialing
	r.mount(volume)
	r.await("the broker", func() bool {
		_, _, err := r.local.LogEnd(t.Context(), "a", 0)
		return err == nil
	})
	close(mounted)

	r.wantQuarantine(tpA, "outdated: missed a tombstone")
}

func TestReturnedReplicaWithoutAnIDIsFoundWrongAgain(t *testing.T) {
	r := newReturnWorld(t, weakbroker.NoTopicIDs)
	volume := r.written(nil)
	r.applier.lane(tpA).startQuarantine(repair.CauseDivergent.Reasonf("other bytes"))
	r.quarantined(tpA)
	r.unmount()

	r.stop()
	r.mount(volume)
	r.alterBatch()
	r.world.start()
	r.wantQuarantine(tpA, "its hash differs")
}

func TestReturnedReplicaEndsTheQuarantineOfAnother(t *testing.T) {
	for name, meanwhile := range map[string]func(*returnWorld){
		"release 1.0.0 has refused it": func(r *returnWorld) {
			r.unmount()
			r.applier.lane(tpA).startQuarantine("divergent: the broker has an earlier replica of the topic again, as after the restore of a backup")
		},
		"a client wrote to the empty replica": func(r *returnWorld) {
			r.unmount()
			r.foreignRecords("a", 1)
			r.restart()
		},
		"a client created the topic": func(r *returnWorld) {
			r.stop()
			r.mount(r.broker.wipe)
			r.await("the broker", func() bool {
				_, err := r.local.CreateTopic(r.t.Context(), "a", 1, nil)
				return err == nil
			})
			r.foreignRecords("a", 1)
			r.world.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReturnWorld(t)
			volume := r.written(nil)
			meanwhile(r)
			r.quarantined(tpA)

			r.reads.stalled.Store(true)
			r.mount(volume)
			r.restart()
			r.comparedAndServed()
			r.settled()
		})
	}
}

// The replica that took its place has passed the comparison of keys, and has no flat part.
func TestReturnedReplicaGetsItsOwnNotes(t *testing.T) {
	r := newReturnWorld(t)
	volume := r.written(map[string]string{"cleanup.policy": "compact"})
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	must(r.applier.notes.Flat.Put(tpA, 3))
	must(r.applier.notes.UncomparedKeys.Put(tpA, struct{}{}))
	r.unmount()
	must(r.applier.notes.Flat.Delete(tpA))
	must(r.applier.notes.UncomparedKeys.Delete(tpA))

	r.mount(volume)
	r.awaitReason("its keys are compared")
	b, _ := r.applier.topics.Binding(1)
	if got, want := r.applier.notes.OfReplica(tpA, b), (topics.ReplicaNotes{FlatEnd: 3, Unproved: true}); got != want {
		t.Errorf("the notes are %+v, want %+v", got, want)
	}
}

// No peer is there to compare keys with, and the files that come back need none.
func TestReturnedReplicaDoesNotInheritTheGapsOfACopy(t *testing.T) {
	r := newReturnWorld(t)
	volume := r.written(map[string]string{"cleanup.policy": "compact"})
	r.unmount()
	if err := r.applier.lane(tpA).noteGap(); err != nil {
		t.Fatal(err)
	}

	r.mount(volume)
	r.back(tpA)
}
