package apply

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/weakbroker"
	"lockstep/kafkawire"
)

var adoptedTP = fsm.TP{Topic: 1, Partition: 0}

// foreignTopic creates a topic on the broker with foreign records.
func (w *world) foreignTopic(name string, records int) {
	w.t.Helper()
	ctx := w.t.Context()
	if _, err := w.local.CreateTopic(ctx, name, 1, nil); err != nil {
		w.t.Fatal(err)
	}
	w.foreignRecords(name, records)
}

func (w *world) foreignRecords(name string, records int) {
	w.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(w.broker.addr), kgo.DefaultProduceTopic(name))
	if err != nil {
		w.t.Fatal(err)
	}
	defer cl.Close()
	// The embedded broker's producer ids are random. A copy producer's would make the log pass for a flat copy.
	if id, _, err := cl.ProducerID(w.t.Context()); err == nil && (partlog.Header{Producer: id}).ByCopyProducer() {
		w.foreignRecords(name, records)
		return
	}
	for i := range records {
		if err := cl.ProduceSync(w.t.Context(), kgo.StringRecord(fmt.Sprintf("%s %d", name, i))).FirstErr(); err != nil {
			w.t.Fatal(err)
		}
	}
}

// survey reads a foreign topic as topic 1.
func (w *world) survey(name string) *foreigntopics.Content {
	w.t.Helper()
	s, err := foreigntopics.New(1, w.applier.topics, w.local).Scan(w.t.Context(), name, adoptedTP.Topic)
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

// openAdopted opens topic 1 with what a scan found.
func (w *world) openAdopted(name string, a *fsm.Adopted) {
	w.t.Helper()
	w.level++
	w.names[1], w.groups[adoptedTP] = name, 1
	w.commit(1, fsm.Control(fsm.KindOpenAdopted, fsm.Open{CatalogIndex: w.level, Topic: 1, Name: name, Total: 1,
		Partitions: []int32{0}, Revision: 1, Adopted: a}))
}

// chained is the hash of a broker's log in the form in which it is compared.
func (w *world) chained(name string, end int64) uint64 {
	w.t.Helper()
	hash := uint64(0)
	for _, b := range w.local.brokerLog(w.t, name, 0) {
		c, _, err := kafkawire.ParseBatch(partlog.AsCommitted(1, end, b))
		if err != nil {
			w.t.Fatal(err)
		}
		hash = partlog.Position{Hash: hash}.Advance(partlog.Of(c)).Hash
	}
	return hash
}

func withAndWithoutIDs(t *testing.T, test func(*testing.T, *world)) {
	t.Run("with topic ids", func(t *testing.T) { test(t, newWorld(t, 1, nil)) })
	t.Run("without", func(t *testing.T) { test(t, newWorldWithoutIDs(t)) })
}

func newWorldWithoutIDs(t *testing.T) *world {
	w := &world{weak: []weakbroker.Weakness{weakbroker.NoTopicIDs}}
	w.setUp(t, 1, nil)
	return w
}

func TestAdoptedTopicIsBoundUnchanged(t *testing.T) { withAndWithoutIDs(t, bindUnchanged) }

func bindUnchanged(t *testing.T, w *world) {
	w.foreignTopic("old", 7)
	before := w.local.brokerLog(t, "old", 0)
	s := w.survey("old")
	if s.Problem != "" || len(s.Partitions) != 1 || s.Partitions[0].End != 7 || s.Partitions[0].Last.Base != 6 {
		t.Fatalf("the survey says %+v", s)
	}
	surveyor := foreigntopics.New(1, w.applier.topics, w.local)
	if f, err := surveyor.Foreign(t.Context()); err != nil || len(f) != 1 || f[0].Name != "old" || f[0].CopyID != s.CopyID || f[0].Empty() {
		t.Errorf("foreign topics: %+v, %v", f, err)
	}
	w.openAdopted("old", &fsm.Adopted{Sources: []string{s.CopyID}, Partitions: s.Partitions})
	if err := w.visible(adoptedTP, 7); err != nil {
		t.Fatal(err)
	}
	w.send(adoptedTP, 5)
	for range 2 {
		if err := w.visible(adoptedTP, w.end(adoptedTP)); err != nil {
			t.Fatal(err)
		}
		after := w.local.brokerLog(t, "old", 0)
		for i, b := range before {
			if !slices.Equal(b, after[i]) {
				t.Fatalf("the batch at offset %d was changed", b.BaseOffset())
			}
		}
		if got, want := w.chained("old", 7), w.heads[1].Partitions[adoptedTP].Hash; got != want {
			t.Errorf("the broker's hash is %016x, the state machine's %016x", got, want)
		}
		w.restart()
	}
	if f, err := foreigntopics.New(1, w.applier.topics, w.local).Foreign(t.Context()); err != nil || len(f) != 0 {
		t.Errorf("an adopted topic is still foreign: %+v, %v", f, err)
	}
	// The topic gets one more partition, without records.
	second := fsm.TP{Topic: 1, Partition: 1}
	w.level++
	w.groups[second] = 1
	w.commit(1, fsm.Control(fsm.KindOpenAdopted, fsm.Open{CatalogIndex: w.level, Topic: 1, Name: "old", Total: 2,
		Partitions: []int32{1}, Revision: 1, Adopted: &fsm.Adopted{Sources: []string{s.CopyID}, Partitions: s.Partitions}}))
	w.send(second, 2)
	if err := w.visible(second, w.end(second)); err != nil {
		t.Fatal(err)
	}
	w.broker.stop()
	w.broker.start()
	w.send(adoptedTP, 3)
	if err := w.visible(adoptedTP, w.end(adoptedTP)); err != nil {
		t.Fatal(err)
	}
}

func TestAdoptedTopicWithNewRecordsIsQuarantined(t *testing.T) {
	withAndWithoutIDs(t, quarantineGrownSource)
}

func quarantineGrownSource(t *testing.T, w *world) {
	w.foreignTopic("old", 3)
	s := w.survey("old")
	w.foreignRecords("old", 1)
	w.openAdopted("old", &fsm.Adopted{Sources: []string{s.CopyID}, Partitions: s.Partitions})
	w.wantQuarantine(adoptedTP, "directly while it was adopted")
	// Deleting the topic leaves the broker's own copy, which can be adopted again.
	w.closeTopic(1, 1)
	w.dealt(1)
	w.await("the topic is closed here", func() bool {
		b, _ := w.applier.topics.Binding(1)
		return b.Gone
	})
	if n := len(w.local.brokerLog(t, "old", 0)); n != 4 {
		t.Errorf("the broker holds %d batches, had 4", n)
	}
	if f, err := foreigntopics.New(1, w.applier.topics, w.local).Foreign(t.Context()); err != nil || len(f) != 1 {
		t.Errorf("foreign topics: %+v, %v", f, err)
	}
}

func TestOtherCopyOfAnAdoptedTopicIsKeptUntilARebuild(t *testing.T) {
	withAndWithoutIDs(t, keepOtherCopy)
}

func keepOtherCopy(t *testing.T, w *world) {
	w.foreignTopic("old", 4)
	s := w.survey("old")
	w.openAdopted("old", &fsm.Adopted{Sources: []string{strings.Repeat("ab", 16)}, Partitions: s.Partitions})
	w.wantQuarantine(adoptedTP, "lockstep rebuild old --force")
	if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); err == nil {
		t.Error("a copy kept aside was given up without force")
	}
	w.restart()
	w.quarantined(adoptedTP)
	if n := len(w.local.brokerLog(t, "old", 0)); n != 4 {
		t.Fatalf("the broker holds %d batches, had 4", n)
	}
	if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{Force: true}); err != nil {
		t.Fatal(err)
	}
	w.awaitCopying()
}

func TestDiscardedCopyIsReplaced(t *testing.T) { withAndWithoutIDs(t, replaceDiscarded) }

func replaceDiscarded(t *testing.T, w *world) {
	w.foreignTopic("old", 4)
	s := w.survey("old")
	w.openAdopted("old", &fsm.Adopted{Sources: []string{"another"}, Discard: []string{s.CopyID}, Partitions: s.Partitions})
	w.awaitCopying()
	if n := len(w.local.brokerLog(t, "old", 0)); n != 0 {
		t.Errorf("the broker holds %d batches of what was given up", n)
	}
	w.send(adoptedTP, 2)
	if w.applier.Ready(adoptedTP, 0) {
		t.Error("a partition whose beginning is not there is served")
	}
	w.restart()
	w.awaitCopying()
}

// If a source broker lost the topic and has an empty one of that name, it gets a copy.
func TestEmptyTopicOfAHolderIsReplaced(t *testing.T) { withAndWithoutIDs(t, replaceEmptied) }

func replaceEmptied(t *testing.T, w *world) {
	w.foreignTopic("old", 4)
	s := w.survey("old")
	if err := w.local.DeleteTopic(t.Context(), "old"); err != nil {
		t.Fatal(err)
	}
	w.foreignTopic("old", 0)
	w.openAdopted("old", &fsm.Adopted{Sources: []string{s.CopyID}, Partitions: s.Partitions})
	w.awaitCopying()
}

// awaitCopying waits until the lane needs a copy of the whole adopted log, so that the Raft log
// is kept.
func (w *world) awaitCopying() {
	w.t.Helper()
	w.await("the partition copies", func() bool {
		for _, p := range w.applier.Status(1).Offline {
			if p.State == replicastate.Copying {
				return true
			}
		}
		return false
	})
	if trusted := w.logs[1].trusts(); len(trusted) > 0 {
		w.t.Errorf("the log may be cut at %v, though the broker lacks what was adopted", trusted)
	}
}

func TestTopicWithTransactionsIsAdopted(t *testing.T) {
	w := newWorld(t, 1, nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(w.broker.addr), kgo.DefaultProduceTopic("tx"), kgo.TransactionalID("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if _, err := w.local.CreateTopic(ctx, "tx", 1, nil); err != nil {
		t.Fatal(err)
	}
	if err := cl.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := cl.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if s := w.survey("tx"); !s.Transactions || !strings.Contains(s.Open, "open transaction") {
		t.Errorf("beside an open transaction: %+v", s)
	}
	if err := cl.EndTransaction(ctx, kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	s := w.survey("tx")
	if s.Problem != "" || s.Open != "" || !s.Transactions || s.Partitions[0].Last.Count != 0 || len(s.Partitions[0].HashPoints) != 1 {
		t.Fatalf("after its commit: %+v", s)
	}
	w.openAdopted("tx", &fsm.Adopted{Sources: []string{s.CopyID}, Partitions: s.Partitions, Transactions: true})
	w.send(adoptedTP, 2)
	w.restart()
	if err := w.visible(adoptedTP, w.end(adoptedTP)); err != nil || !w.applier.topics.MayHaveFillers(1) || w.applier.topics.Compacted(1) {
		t.Errorf("%v; it may have fillers: %t", err, w.applier.topics.MayHaveFillers(1))
	}
}

// endingBroker lets something happen between the read of a log and the request for its producers.
type endingBroker struct {
	*local
	meanwhile func()
}

func (b endingBroker) Producers(ctx context.Context, topic string, partitions int32) ([]broker.Producer, error) {
	b.meanwhile()
	return b.local.Producers(ctx, topic, partitions)
}

// A marker may land then, if a transaction of several topics is aborted for another one.
func TestTopicThatGrowsDuringItsSurvey(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.foreignTopic("old", 2)
	write := func() { w.foreignRecords("old", 1) }
	s, err := foreigntopics.New(1, w.applier.topics, endingBroker{w.local, sync.OnceFunc(write)}).Scan(t.Context(), "old", 1)
	if err != nil || s.Problem != "" || s.Partitions[0].End != 3 {
		t.Errorf("after one more batch: %+v, %v", s, err)
	}
	if s, err = foreigntopics.New(1, w.applier.topics, endingBroker{w.local, write}).Scan(t.Context(), "old", 1); err != nil || !strings.Contains(s.Problem, "something writes") {
		t.Errorf("under steady writes: %+v, %v", s, err)
	}
}
