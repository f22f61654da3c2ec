package apply

import (
	"context"
	"errors"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/saved"
	"lockstep/internal/testkit/testdir"
)

// ReadComplete plays a peer whose retention has passed all that was committed.
func (p *peerBroker) ReadComplete(_ context.Context, tp fsm.TP, _ int64) (repair.Stretch, error) {
	return repair.Stretch{Start: p.w.end(tp), End: p.w.end(tp)}, nil
}

// busyBroker has a client that writes a record after each look at the log end.
type busyBroker struct {
	*local
	t            *testing.T
	acknowledged int64
}

func (b *busyBroker) LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error) {
	start, end, err = b.local.LogEnd(ctx, topic, partition)
	if b.rawAppend(b.t, topic, 0, makeBatch(1, 5, 1)).Code == 0 {
		b.acknowledged++
	}
	return start, end, err
}

func newSavedStore(t *testing.T) *saved.Store {
	store, err := saved.Open(saved.Config{DataDir: testdir.InMemory(t), Limit: 1 << 20, Logger: hclog.NewNullLogger(),
		Room: func() int64 { return 1 << 30 }})
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func TestRebuildSavesAllThatADirectWriterWasPromised(t *testing.T) {
	t.Parallel()
	w, broken := quarantinedWorld(t)
	store := newSavedStore(t)
	busy := &busyBroker{local: w.local, t: t}
	w.applier.SaveTo(store, busy)

	old, errPeerLost := w.uuid("a"), errors.New("a peer lost its replica during the search")
	err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{Confirm: func(context.Context) error { return errPeerLost }})
	if !errors.Is(err, errPeerLost) || w.uuid("a") != old {
		t.Fatalf("the rebuild went on: %v", err)
	}

	broken.fail["delete"] = 1
	if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	w.send(tpB, 1)
	w.back(tpB) // the topic accepts writes again

	if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); err != nil {
		t.Fatal(err)
	}
	if got, _ := store.Records(); got != busy.acknowledged || got == 0 {
		t.Errorf("%d records are saved, and the broker acknowledged %d", got, busy.acknowledged)
	}
}

func TestCommittedLogStartSparesForeignRecords(t *testing.T) {
	w := newTrustingWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 1)
	w.settled()
	w.local.rawAppend(t, "a", 0, makeBatch(1, 5, 1))

	fetcher := repair.NewFetcher(t.Context(), repair.CopyConfig{Broker: w.local}, hclog.NewNullLogger())
	_, err := fetcher.RestoreLogStart(t.Context(), repairLane{w.applier.lane(tpA)}, 100, 0, w.end(tpA)+1)
	if _, quarantined := errors.AsType[*repair.QuarantineError](err); !quarantined {
		t.Fatalf("want a quarantine: %v", err)
	}
	w.startsAt(0)
}

// A rebuild leaves an empty topic, in which a direct writer gets the offsets of adopted records. Retention has passed those.
func TestForeignRecordsInACopyOfAnAdoptedTopicAreSaved(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.foreignTopic("old", 4)
	s := w.survey("old")
	w.openAdopted("old", &fsm.Adopted{Sources: []string{"another"}, Discard: []string{s.CopyID}, Partitions: s.Partitions})
	w.awaitCopying()

	w.stop()
	w.local.rawAppend(t, "old", 0, makeBatch(1, 5, 1))
	w.peer = &peerBroker{w: w}
	w.start()
	w.wantQuarantine(adoptedTP, "foreign-write: the broker's last batch")

	store := newSavedStore(t)
	w.applier.SaveTo(store, w.local)
	topic, _ := w.applier.TopicToSearch(1)
	search := store.Search(topic, saved.SaveFew)
	defer search.Close()
	if err := search.Read(t.Context()); err != nil || search.Records() != 1 {
		t.Errorf("found %d records, want 1: %v", search.Records(), err)
	}
}
