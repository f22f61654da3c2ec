package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/backup"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/lifecycle"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// cluster has the topic "orders" with 1, 2 and 3 records in its partitions, and the group "billing" with a lag of 3. On the
// broker of node N every partition has N*100 bytes.
type cluster struct {
	*clustertest.Rig
	at     map[int32]*Inventory
	orders *proxy.Topic
	asked  atomic.Int32 // requests to all brokers
	hung   atomic.Int32 // the node whose broker does not respond
}

// start runs a rig. The older nodes do not know transport.MethodInventory.
func start(r *clustertest.Rig, older ...int32) *cluster {
	c := &cluster{Rig: r, at: make(map[int32]*Inventory)}
	for id := int32(1); id <= 3; id++ {
		m := r.Join(id, r.NewNode(id))
		(&backup.Live{Node: m.Node, SharePartitions: m.Cluster.SharePartitions}).Serve()
		if !slices.Contains(older, id) {
			c.addInventory(m)
		}

		m.Cluster.Open()
		if err := m.Node.Open(); err != nil {
			r.T.Fatal(err)
		}
	}

	c.pass(3 * time.Second)
	c.orders = r.Create(r.Members[1], "orders", 3)
	c.pass(time.Second / 2) // until the other leaders know the topic too
	for _, p := range []int32{0, 1, 1, 2, 2, 2} {
		c.produce(p)
	}

	r.Commit("billing", consumers.OffsetToCommit{TP: fsm.TP{Topic: 1, Partition: 1}, Offset: 1},
		consumers.OffsetToCommit{TP: fsm.TP{Topic: 1, Partition: 2}, Offset: 1})
	c.pass(time.Second / 2)
	return c
}

func (c *cluster) addInventory(m *clustertest.Member) {
	cfg := Config{Self: m.ID, Node: m.Node, Monitor: m.Cluster.Monitor, Views: m.Cluster.Publisher, Requests: m.Cluster.Requests, SharePartitions: m.Cluster.SharePartitions}
	if m.ID != c.Witness {
		cfg.Sizes = func(ctx context.Context) (Sizes, error) {
			c.asked.Add(1)
			if c.hung.Load() == m.ID {
				<-ctx.Done()
			}

			size := int64(m.ID) * 100
			return Sizes{"orders": {0: size, 1: size, 2: size}}, ctx.Err()
		}
	}

	c.at[m.ID] = New(cfg)
	c.T.Cleanup(lifecycle.Start(c.at[m.ID].Run).Stop)
}

func (c *cluster) pass(d time.Duration) { watch.Pause(c.T.Context(), d) }

func (c *cluster) produce(p int32) {
	result := c.Produce(c.LeaderOf(clustertest.TopicGroup(c.orders, p)), c.orders, p, clustertest.Batch(-1, 0, "x"))
	if result.Code != 0 {
		c.T.Fatalf("produce to partition %d: %+v", p, result)
	}
}

func (c *cluster) shows(id int32, parts ...string) *Snapshot {
	c.T.Helper()
	s, err := c.at[id].Snapshot(c.Ctx())
	if err != nil {
		c.T.Fatal(err)
	}

	hasJSON(c.T, []any{s.Topics(), s.Groups()}, parts...)
	return s
}

// hasJSON looks for parts in the JSON of v, without its quotes.
func hasJSON(t *testing.T, v any, parts ...string) {
	t.Helper()
	raw, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}

	got := strings.ReplaceAll(string(raw), `"`, "")
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%s\nlacks %s", got, part)
		}
	}
}

const billing = "{name:billing,type:classic,state:Empty,member_count:0,offset_count:2,lag:3}"

func TestEveryNodeAnswersWhileTheClusterFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(clustertest.NewRig(t, nil))
		for id := range c.at {
			s := c.shows(id, billing, "stale:false,topics", "size_bytes:600,records_per_second:null", "leaders:[1,2,3],replica_count:3,complete_count:3")
			if _, err := s.Topic("other"); !errors.Is(err, ErrNotFound) {
				t.Errorf("a topic that does not exist: %v", err)
			}
		}

		c.hung.Store(3)
		c.pass(sizesMaxAge)
		c.shows(2, billing, "size_bytes:400", "the broker of node 3 reports no sizes")

		c.Members[3].Broker.Set(announce.BrokerReport{Since: time.Now()})
		c.pass(3 * time.Second)
		c.shows(3, billing, "leaders:[1,2],replica_count:3,complete_count:2,under_replicated_partitions:3", "it is down")

		c.Stop(2, 3)
		c.pass(3 * time.Second)
		s := c.shows(1, "stale:true", "size_bytes:300,records_per_second:null", "complete_count:1", "leaderless_partitions:3",
			"state:Unknown,member_count:null,offset_count:null,lag:null")
		if _, err := s.Group("other"); err == nil || errors.Is(err, ErrNotFound) {
			t.Errorf("a group that a stale node does not know: %v", err)
		}
	})
}

func TestAtAWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.NewRig(t, nil)
		r.Witness = 3
		s := start(r).shows(3, billing, "stale:false,topics", "replica_count:2,complete_count:2")
		if s.Topics().Topics[0].SizeBytes == nil {
			t.Error("the size is unknown")
		}
	})
}

func TestManyReadersShareTheBrokersAndSeeTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(clustertest.NewRig(t, nil))
		if n := c.asked.Load(); n != 0 {
			t.Errorf("%d requests to brokers before anybody asked", n)
		}

		const seconds = 12
		var readers sync.WaitGroup
		tick := time.Tick(time.Second)
		for range seconds {
			c.produce(1)
			c.produce(2)
			for i := range int32(30) {
				readers.Go(func() { _, _ = c.at[i%3+1].Snapshot(t.Context()) })
			}
			<-tick
		}
		readers.Wait()

		if n := c.asked.Load(); n < 6 || n > 9 {
			t.Errorf("%d requests to three brokers in %d seconds", n, seconds)
		}
		c.shows(1, "records_per_second:2,")
	})
}

func TestImpatientReadersCauseOneLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var loads atomic.Int32
		c := newCache(MaxAge, func(ctx context.Context) *int32 {
			watch.Pause(ctx, time.Second)
			return new(loads.Add(1))
		})
		go c.run(t.Context())

		ended, cancel := context.WithCancel(t.Context())
		cancel()

		var got []any
		for _, pause := range []time.Duration{0, time.Millisecond, 2 * time.Second, MaxAge, 2 * time.Second, forgetAfter} {
			watch.Pause(t.Context(), pause)
			v, err := c.get(ended)
			got = append(got, v, err == nil)
		}
		hasJSON(t, got, "[null,false,null,false,1,true,1,false,2,true,null,false]")
	})
}

func TestRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m meter
		state := fsm.NewGroup(1)
		apply := func(kind fsm.Kind, body any) {
			if _, err := state.Apply(state.Index+1, fsm.EncodeEntry(0, []fsm.Command{fsm.Control(kind, body)})); err != nil {
				t.Fatal(err)
			}
		}
		for _, step := range []struct {
			term uint64
			end  int64
			want string
		}{
			{1, 1000, "{}"}, {1, 1150, "{0:30}"}, {1, 1150, "{0:15}"}, {1, 1150, "{0:10}"}, {1, 1150, "{0:0}"},
			{1, 1100, "{}"}, // truncated
			{3, 9000, "{}"}, // it has caught up with another leader
			{3, 9005, "{0:1}"},
		} {
			tp := fsm.TP{Topic: 1}
			if p := state.Partitions[tp]; p == nil || p.NextOffset != step.end {
				// Opening the partition again tells the meter of the change, without the need for batches.
				apply(fsm.KindClose, fsm.Close{Topic: 1})
				apply(fsm.KindOpen, fsm.Open{Topic: 1, Name: "t", Total: 1, Partitions: []int32{0}})
				state.Partitions[tp].NextOffset = step.end
			}
			watch.Pause(t.Context(), sampleEvery)
			m.takeSample(state.ID, step.term, func(f func(*fsm.Group)) { f(state) })
			hasJSON(t, m.rates(), step.want)
		}
	})
}
