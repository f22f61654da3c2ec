package adopt_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/txnids"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// slowBroker does not list its topics until it has started.
type slowBroker struct {
	*clustertest.ForeignBroker
	started atomic.Bool
}

var errStarting = errors.New("it is starting")

func (b *slowBroker) Foreign(ctx context.Context) ([]foreigntopics.ForeignTopic, error) {
	if !b.started.Load() {
		return nil, errStarting
	}
	return b.ForeignBroker.Foreign(ctx)
}

func (b *slowBroker) Named(ctx context.Context, name string) (*foreigntopics.ForeignTopic, error) {
	if !b.started.Load() {
		return nil, errStarting
	}
	return b.ForeignBroker.Named(ctx, name)
}

func TestNothingIsCreatedBeforeEveryBrokerIsSurveyed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		slow := &slowBroker{ForeignBroker: new(clustertest.ForeignBroker)}
		slow.Put("orders", 5, 1)
		slow.Put("empty", 0, 2)
		r := clustertest.Running(t, func(c *clustertest.Config) {
			if c.Auto.Foreign = new(clustertest.ForeignBroker); c.Self == 3 {
				c.Auto.Foreign = slow
			}
		})
		m := r.Members[2]
		refused := func(name string, want *kerr.Error) {
			t.Helper()
			got := proxy.AsKafkaError(m.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: name, Partitions: 1}))
			if got == nil || got.Code != want.Code {
				t.Fatalf("create %s: %v, want %v", name, got, want)
			}
		}
		refused("orders", kerr.NotController)
		r.Reports(m, "which broker it waits for", func(s status.Cluster) bool { return strings.Contains(strings.Join(s.Problems(), ""), "node 3: ") })
		if !m.Cluster.View().MayLack("any") {
			t.Error("a topic is unknown before the survey")
		}
		slow.started.Store(true)
		r.Sees(m, "what waits", func(s *clientview.Published) bool {
			return slices.Equal(s.View.Adoption.Waiting, []string{"empty", "orders"}) && !s.View.MayLack("any")
		})
		r.Settle()
		refused("empty", kerr.TopicAlreadyExists)
		slow.started.Store(false)
		refused("orders", kerr.NotController)
		r.Create(m, "new", 1)
		slow.started.Store(true)
		if got, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "empty"}); err != nil || !slices.Equal(got.Sources, []int32{3}) {
			t.Fatalf("a topic without records: %+v, %v", got, err)
		}
		if v := m.Cluster.View(); v.Topics.Named("empty").Config["retention.ms"] != "9" || !slices.Equal(v.Adoption.Waiting, []string{"orders"}) {
			t.Errorf("its settings are %v, and %v wait", v.Topics.Named("empty").Config, v.Adoption.Waiting)
		}
	})
}

// A node is ready before the initial listing, so a client may ask for a topic just before the last broker responds.
func TestCreationWaitsForTheInitialListing(t *testing.T) {
	t.Parallel()
	for name, wantCode := range map[string]int16{"new": 0, "orders": kerr.NotController.Code} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				slow := &slowBroker{ForeignBroker: new(clustertest.ForeignBroker)}
				slow.Put("orders", 5, 1)
				r := clustertest.Running(t, func(c *clustertest.Config) {
					if c.Auto.Foreign = new(clustertest.ForeignBroker); c.Self == 3 {
						c.Auto.Foreign = slow
					}
				})

				start := time.AfterFunc(300*time.Millisecond, func() { slow.started.Store(true) })
				defer start.Stop()
				began := time.Now()
				err := r.Members[2].Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: name, Partitions: 1})
				if code, _ := proxy.AsKafkaError(err).Wire(); code != wantCode {
					t.Errorf("got %v, want error code %d", err, wantCode)
				}
				if took := time.Since(began); took >= time.Second {
					t.Errorf("the request took %s, so it did not notice the listing", took)
				}
			})
		})
	}
}

// formerBroker has a producer in each topic, and a topic that cannot be adopted.
type formerBroker struct {
	*clustertest.ForeignBroker
	settle chan struct{}
	listed func() // is called when its topics are listed
}

func (b formerBroker) Foreign(ctx context.Context) ([]foreigntopics.ForeignTopic, error) {
	b.listed()
	return b.ForeignBroker.Foreign(ctx)
}

func (b formerBroker) TransactionalIDs(context.Context) ([]txnids.AdoptedTransactionalID, error) {
	return []txnids.AdoptedTransactionalID{{Name: []byte("a"), Producer: 3, TimeoutMs: 1000}}, nil
}

func (b formerBroker) AbortAndReadOffsets(ctx context.Context) (func(), error) {
	select {
	case <-b.settle:
	case <-ctx.Done():
	}
	return func() {}, ctx.Err()
}

func (b formerBroker) Inspect(ctx context.Context, name string) (*foreigntopics.Content, error) {
	return b.Scan(ctx, name, 0)
}

func (b formerBroker) Scan(ctx context.Context, name string, topic uint64) (*foreigntopics.Content, error) {
	c, err := b.ForeignBroker.Scan(ctx, name, topic)
	c.KnownAs, c.Senders = fsm.KnownAs{ID: [16]byte{name[0]}, Epochs: []int32{4}}, [][]fsm.AdoptedBatch{{{Producer: 7, Sequence: 40, Count: 1, Offset: 4}}}
	if name == "damaged" {
		c.Problem = "is damaged"
	}
	if name == "hanging" && c.Partitions[0].End == 5 { // an abort marker raises the log end
		c.Open = "producer 7 has an open transaction"
	}
	return c, err
}

func TestTakeOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		listing, entered := make(chan struct{}), make(chan struct{})
		former := formerBroker{new(clustertest.ForeignBroker), make(chan struct{}), sync.OnceFunc(func() {
			close(listing)
			select {
			case <-entered:
			case <-t.Context().Done():
			}
		})}
		for _, name := range []string{"orders", "halfway", "late", "damaged"} {
			former.Put(name, 5, 1)
		}
		var access atomic.Bool
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Auto.TakeOver = &adopt.TakeOver{Founder: c.Self == 1, Broker: former, MaxIDs: 10, Access: func(context.Context) error { access.Store(true); return nil }}
			if c.Auto.Foreign, c.Auto.AdoptEvery = new(clustertest.ForeignBroker), time.Hour; c.Self == 1 {
				c.Auto.Foreign = former
			}
		})
		m := r.Members[1]
		r.Reports(m, "that clients wait", func(s status.Cluster) bool { return strings.Contains(strings.Join(s.Problems(), ""), "it reads ACLs") })
		enter := func(name string) {
			id := r.Submit(m.Node, fsm.CatalogGroup, fsm.KindReserveTopic, fsm.ReserveTopic{Name: name}).Topic
			r.Submit(m.Node, fsm.CatalogGroup, fsm.KindAdoptTopic, fsm.AdoptTopic{Topic: id, Name: name, Groups: clustertest.Groups,
				Adopted: &fsm.Adopted{Sources: []string{"x"}, Partitions: []fsm.AdoptedPartition{{End: 5}}}})
		}
		enter("halfway") // as after a crash between the entry in the catalog and the producers
		close(former.settle)
		r.Until("the list of topics", func() bool { return watch.Closed(listing) })
		enter("late") // as when an entry is committed after its attempt has timed out
		close(entered)
		r.Sees(m, "the end", func(s *clientview.Published) bool { return !s.View.Adoption.Unlisted })
		v := m.Cluster.View()
		if orders := v.Topics.Named("orders"); orders == nil || orders.KafkaID != [16]byte{'o'} || orders.BatchEpoch(0) != 4 || orders.LeaderEpoch(0) <= 4 {
			t.Fatalf("clients see %+v", orders)
		}
		if !access.Load() || !m.Cluster.Transactions.HasID("a") || !v.Adoption.Transactional || !v.Awaits("damaged") {
			t.Errorf("rules adopted: %t; %+v", access.Load(), v.Adoption)
		}
		for _, name := range []string{"orders", "halfway", "late"} {
			if a := repeat(r, v.Topics.Named(name)); a.Code != 0 || a.BaseOffset != 4 {
				t.Errorf("a batch that the broker has in %s: %+v", name, a)
			}
		}
		r.Reports(m, "what is left", func(s status.Cluster) bool {
			return strings.Contains(strings.Join(s.Problems(), ""), "such as damaged; run lockstep adopt")
		})
	})
}

func TestTakeOverLeavesAHangingTransactionToTheOperator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		former := formerBroker{new(clustertest.ForeignBroker), make(chan struct{}), func() {}}
		former.Put("hanging", 5, 1)
		close(former.settle)
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Auto.TakeOver = &adopt.TakeOver{Founder: c.Self == 1, Broker: former, MaxIDs: 10, Access: func(context.Context) error { return nil }}
			if c.Auto.Foreign, c.Auto.AdoptEvery = new(clustertest.ForeignBroker), time.Hour; c.Self == 1 {
				c.Auto.Foreign = former
			}
		})
		m := r.Members[1]
		r.Sees(m, "the end", func(s *clientview.Published) bool { return !s.View.Adoption.Unlisted })
		if m.Cluster.View().Topics.Named("hanging") != nil {
			t.Fatal("the node has aborted the transaction by itself")
		}

		got, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "hanging", AbortOpen: true})
		if err != nil || !strings.Contains(strings.Join(got.Aborted, ""), "producer 7") {
			t.Errorf("the operator's abort: %+v, %v", got, err)
		}
	})
}

func TestConsumerGroupsRejoinQuicklyAfterATakeOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		former := formerBroker{new(clustertest.ForeignBroker), make(chan struct{}), func() {}}
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Auto.TakeOver = &adopt.TakeOver{Founder: c.Self == 1, Broker: former, MaxIDs: 10, Access: func(context.Context) error { return nil }}
			c.Auto.Foreign, c.Auto.AdoptEvery = former, time.Hour
		})
		close(former.settle)
		// Not AwaitTakeOver: with three founders it may return before the takeover has begun.
		r.Until("a shorter delay", func() bool { return r.Members[1].Cluster.InitialRebalanceDelay(time.Hour, time.Now()) < time.Hour })
		for name, tc := range map[string]struct {
			node                    int32
			after, configured, want time.Duration
		}{
			"at once":            {1, 0, 3 * time.Second, 300 * time.Millisecond},
			"without a delay":    {1, 0, 0, 0},
			"later":              {1, time.Minute, 3 * time.Second, 3 * time.Second},
			"without a takeover": {2, 0, 3 * time.Second, 3 * time.Second},
		} {
			if got := r.Members[tc.node].Cluster.InitialRebalanceDelay(tc.configured, time.Now().Add(tc.after)); got != tc.want {
				t.Errorf("%s: a delay of %v, want %v", name, got, tc.want)
			}
		}
	})
}

// repeat sends the batch of formerBroker's producer again.
func repeat(r *clustertest.Rig, topic *proxy.Topic) proxy.AppendResult {
	r.Settle()
	return r.Produce(r.LeaderOf(clustertest.TopicGroup(topic, 0)), topic, 0, clustertest.Batch(7, 40, "again"))
}

// Another node than the founder adopts, so the partition can have its producers only from its first entry.
func TestTopicThatIsAdoptedLaterKnowsItsProducers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		brokers := make(map[int32]formerBroker)
		for id := range int32(3) {
			brokers[id+1] = formerBroker{new(clustertest.ForeignBroker), make(chan struct{}), func() {}}
		}
		brokers[1].Put("first", 5, 1)
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Auto.TakeOver = &adopt.TakeOver{Founder: c.Self == 1, Broker: brokers[c.Self], MaxIDs: 10, Access: func(context.Context) error { return nil }}
			c.Auto.Foreign, c.Auto.AdoptEvery = brokers[c.Self], time.Hour
		})
		close(brokers[1].settle) // not earlier: a group with a partition does not go to its preferred leader at once
		m := r.Members[2]
		r.Sees(m, "the end of the takeover", func(s *clientview.Published) bool {
			return s.View.Topics.Named("first") != nil && !s.View.Adoption.Unlisted
		})
		r.Settle()
		// Producer 7 of another broker is not the client that has this id now.
		for name, want := range map[string]struct {
			on     int32
			offset int64
		}{"founders": {1, 4}, "joiners": {2, 5}} {
			brokers[want.on].Put(name, 5, 1)
			if _, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: name}); err != nil {
				t.Fatal(err)
			}
			r.Sees(m, name, func(s *clientview.Published) bool { return s.View.Topics.Named(name) != nil })
			if a := repeat(r, m.Cluster.View().Topics.Named(name)); a.Code != 0 || a.BaseOffset != want.offset {
				t.Errorf("the batch in %s: %+v, want offset %d", name, a, want.offset)
			}
		}
	})
}
