package decisions

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/brokertest"
)

// rig plays a node whose catalog has forgotten all transactions. TestRecoverTransactions in package slips runs whole nodes.
type rig struct {
	t       *testing.T
	fake    *kfake.Cluster
	admin   *broker.Admin
	writer  *Writer
	catalog *fsm.Group

	since    watch.Value[time.Time]
	noQuorum atomic.Bool
	refuses  atomic.Bool
	produces atomic.Int64
}

func inRig(t *testing.T, test func(r *rig)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fake, host := brokertest.Simulated(t)
		toBroker := broker.Config{BootstrapServer: brokertest.SimulatedAddr, Network: host, Logger: hclog.NewNullLogger()}
		r := &rig{t: t, fake: fake, admin: broker.NewAdmin(toBroker), catalog: fsm.NewGroup(fsm.CatalogGroup)}
		r.since.Set(time.Now())
		r.writer = NewWriter(r, toBroker, hclog.NewNullLogger())
		fake.ControlKey(int16(kmsg.Produce), r.onProduce)

		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { r.writer.Run(ctx) })
		defer r.admin.Close()
		defer r.writer.Close()
		defer running.Wait()
		defer cancel()
		test(r)
	})
}

func (r *rig) onProduce(req kmsg.Request) (kmsg.Response, error, bool) {
	r.fake.KeepControl()
	r.produces.Add(1)
	resp := req.ResponseKind().(*kmsg.ProduceResponse)
	resp.Topics = []kmsg.ProduceResponseTopic{{Topic: Topic, Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: kerr.InvalidRecord.Code}}}}
	return resp, nil, r.refuses.Load()
}

func (r *rig) ReadCatalog(f func(*fsm.Group))      { f(r.catalog) }
func (r *rig) ReadGroups(f func(*fsm.Group))       { f(r.catalog) }
func (r *rig) Served(fsm.TP) (int64, bool)         { return 0, false }
func (r *rig) BrokerTopic(uint64) ([16]byte, bool) { return [16]byte{}, false }
func (r *rig) BrokerUp() (time.Time, bool)         { return r.since.Get(), true }

func (r *rig) CatalogCurrent(context.Context) error {
	if r.noQuorum.Load() {
		return context.DeadlineExceeded
	}
	return nil
}

// passes reports whether a marker may be written within some time.
func (r *rig) passes(w partlog.Writer, within time.Duration) bool {
	timeout := time.After(within)
	for {
		changed := r.writer.AwaitDecision(w, fsm.TP{Topic: 1}, 1)
		if changed == nil {
			return true
		}
		select {
		case <-changed:
		case <-timeout:
			return false
		}
	}
}

func (r *rig) isStored(w partlog.Writer) bool {
	rows, err := r.admin.ReadTable(r.t.Context(), Topic)
	if err != nil {
		r.t.Fatal(err)
	}
	table, _, _ := Decode(rows)
	return table.IsCommitted(w)
}

func TestMarkerWaitsForItsDecision(t *testing.T) {
	inRig(t, func(r *rig) {
		w := partlog.NewWriter(1)
		r.noQuorum.Store(true)
		if r.passes(w, time.Minute) {
			r.t.Fatal("a marker has passed a catalog that may be behind it")
		}

		r.refuses.Store(true)
		r.noQuorum.Store(false)
		if r.passes(w, time.Minute) || len(r.writer.Findings()) != 1 {
			r.t.Fatalf("the broker refuses the decision: the marker has passed, or the findings are %v", r.writer.Findings())
		}

		r.refuses.Store(false)
		if !r.passes(w, time.Minute) || !r.isStored(w) || len(r.writer.Findings()) != 0 {
			r.t.Fatalf("the broker takes writes again: stored %v, findings %v", r.isStored(w), r.writer.Findings())
		}
		w.Turn++
		if r.isStored(w) {
			r.t.Fatal("the producer's next transaction counts as committed")
		}
	})
}

func TestWipedBrokerGetsTheDecisionAgain(t *testing.T) {
	inRig(t, func(r *rig) {
		w := partlog.NewWriter(1)
		r.passes(w, time.Minute)
		if err := r.admin.WriteRows(r.t.Context(), Topic, []broker.Row{{Key: producerKey(w.Producer)}}); err != nil {
			r.t.Fatal(err)
		}

		r.since.Set(time.Now().Add(time.Second))
		if !r.passes(w, time.Minute) || !r.isStored(w) {
			r.t.Fatal("the marker waits, or has passed without its decision")
		}
	})
}

func TestConcurrentCommitsShareWritesAndExpire(t *testing.T) {
	inRig(t, func(r *rig) {
		var markers sync.WaitGroup
		for n := range uint64(200) {
			markers.Go(func() { r.passes(partlog.NewWriter(n), time.Minute) })
		}
		markers.Wait()
		if n := r.produces.Load(); n > 20 || !r.isStored(partlog.NewWriter(199)) {
			r.t.Fatalf("200 decisions took %d requests, or the last is missing", n)
		}

		watch.Pause(r.t.Context(), 3*keepFor)
		if r.isStored(partlog.NewWriter(199)) {
			r.t.Fatal("the broker lacks no marker, and the decision is still stored")
		}
		if !r.passes(partlog.NewWriter(199), time.Minute) {
			r.t.Fatal("a rebuilt replica does not get the marker again")
		}
	})
}

func TestLackingPartitions(t *testing.T) {
	w := partlog.NewWriter(1)
	p := new(producer)
	for partition := range int32(5) {
		p.await("t", fsm.TP{Topic: 1, Partition: partition}, marker{Turn: 2})
	}
	seen := map[place]broker.Producer{
		{"t", 0}: {ID: w.Producer, Epoch: 23, OpenFrom: -1}, // has the marker
		{"t", 1}: {ID: w.Producer, Epoch: 24, OpenFrom: 9},  // is in the next transaction
		{"t", 2}: {ID: w.Producer, Epoch: 16, OpenFrom: 9},  // has records without the marker
		{"t", 3}: {ID: w.Producer, Epoch: 15, OpenFrom: -1}, // has only the previous transaction
	}

	if got, want := sortedOnce(p.lacking(seen), nil), []string{"t/2", "t/3", "t/4"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestOffsetStaysUntilTheCoordinatorCoversIt(t *testing.T) {
	o := offset{Offset: 20, decided: 10}
	for copied, want := range map[int64]bool{9: false, 10: true, 15: true, 20: true, 21: false} {
		if got := o.isCoveredBy(broker.GroupOffset{Offset: copied}); got != want {
			t.Errorf("the coordinator has %d: got %v", copied, got)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add("commit/producer/4611686018427387905", []byte(`{"committed":"BA==","topics":{"t":{"id":1,"partitions":{"0":{"turn":2}}}}}`))
	f.Add("commit/producer/1", []byte(`{"topics":{"t":null}}`))
	f.Add("commit/offset/t/0/a/group", []byte(`{"offset":5}`))
	f.Add("cluster", []byte(`{}`))
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		table, damaged, err := Decode(map[string][]byte{key: value})
		if err != nil && (damaged != key || len(table.producers)+len(table.offsets) > 0) {
			t.Fatalf("the damaged row %q is named %q, or was read: %v", key, damaged, err)
		}
		for _, p := range table.producers {
			new(producer).merge(p)
			p.lacking(nil)
		}
		table.OffsetsIn(broker.TopicInfo{Name: "t", Partitions: 1})
	})
}
