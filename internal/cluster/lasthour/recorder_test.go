package lasthour

import (
	"context"
	"encoding/json"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/lifecycle"
	"lockstep/transport"
)

// testCluster connects the recorders of nodes 1 and 2.
type testCluster struct {
	t  *testing.T
	mu sync.Mutex // also guards the nodes' changes
	up map[int32]*testNode

	forming atomic.Bool // each node knows only itself as a member
}

type testNode struct {
	*Recorder
	running           *lifecycle.Task
	cluster           *testCluster
	handlers          map[uint8]transport.Handler
	changes           []raftnode.LeaderChange
	requests, in, out *prometheus.CounterVec
	seconds           *prometheus.HistogramVec
}

func (n *testNode) Handle(method uint8, h transport.Handler) { n.handlers[method] = h }

// Call waits for a node that is not up, as for a machine that is cut off.
func (n *testNode) Call(ctx context.Context, id int32, method uint8, payload []byte) ([]byte, error) {
	n.cluster.mu.Lock()
	peer := n.cluster.up[id]
	n.cluster.mu.Unlock()

	if peer == nil {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return peer.handlers[method](ctx, transport.Hello{}, payload)
}

func (n *testNode) LeaderChanges() []raftnode.LeaderChange {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()

	return n.changes
}

func (n *testNode) sees(changes ...raftnode.LeaderChange) {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()

	n.changes = changes
}

// serve counts requests of 1,000 bytes with responses of 100.
func (n *testNode) serve(count int, api, code string, seconds float64) {
	for range count {
		n.requests.WithLabelValues(api, code).Inc()
		n.in.WithLabelValues(api).Add(1000)
		n.out.WithLabelValues(api).Add(100)
		n.seconds.WithLabelValues(api).Observe(seconds)
	}
}

func (c *testCluster) start(id int32) *testNode {
	counter := func(name string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name}, labels)
	}
	n := &testNode{
		cluster:  c,
		handlers: make(map[uint8]transport.Handler),
		requests: counter("lockstep_requests_total", "api", "error"),
		in:       counter("lockstep_request_bytes_total", "api"),
		out:      counter("lockstep_response_bytes_total", "api"),
		seconds:  prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "lockstep_request_seconds", Buckets: []float64{.01, .1, 1}}, []string{"api"}),
	}

	serving := func() []int32 {
		if c.forming.Load() {
			return []int32{id}
		}
		return []int32{1, 2}
	}
	n.Recorder = New(Config{Self: id, Serving: serving, Alive: func(int32) bool { return true }}, n)
	for _, metric := range []prometheus.Collector{n.requests, n.in, n.out, n.seconds} {
		n.Measure(metric)
	}
	n.resume()

	c.mu.Lock()
	defer c.mu.Unlock()
	c.up[id] = n
	return n
}

func (n *testNode) resume() {
	n.running = lifecycle.Start(n.Run)
	n.cluster.t.Cleanup(n.running.Stop)
}

func (c *testCluster) stop(n *testNode) {
	n.running.Stop()

	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.up, n.cfg.Self)
}

// withTwoNodes calls f between the first poll and the second, when all calls have ended.
func withTwoNodes(t *testing.T, f func(t *testing.T, c *testCluster, one, two *testNode)) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, up: make(map[int32]*testNode)}
		one := c.start(1)
		two := c.start(2)

		pass(Interval + 3*time.Second)
		f(t, c, one, two)
	})
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestSampleSumsTheNodes(t *testing.T) {
	withTwoNodes(t, func(t *testing.T, _ *testCluster, one, two *testNode) {
		one.serve(80, "Produce", "NONE", 0.005)
		two.serve(20, "Produce", "REQUEST_TIMED_OUT", 40)
		one.serve(5, "Fetch", "NONE", 0.5)
		two.serve(10, "ShareFetch", "NONE", 0.5)
		two.serve(7, "Metadata", "closed", 0.5)
		pass(2 * Interval)

		for _, n := range []*testNode{one, two} {
			got := n.Hour().Samples
			if len(got) != 2 {
				t.Fatalf("samples %+v", got)
			}

			busy, idle := got[0], got[1]
			if want := (Traffic{BytesIn: 20000, BytesOut: 300, Produces: 20, Failed: 4}); busy.Traffic != want || busy.Missing != nil {
				t.Errorf("%+v, want %+v", busy, want)
			}
			if math.Abs(busy.Median-0.00625) > 1e-9 || math.Abs(busy.P99-0.955) > 1e-9 {
				t.Errorf("median %v, 99th percentile %v", busy.Median, busy.P99)
			}
			if idle.Traffic != (Traffic{}) || idle.P99 != 0 {
				t.Errorf("without requests: %+v", idle)
			}
		}
	})
}

func TestSilentNodeIsMissing(t *testing.T) {
	withTwoNodes(t, func(t *testing.T, c *testCluster, one, two *testNode) {
		two.serve(50, "Produce", "NONE", 0.005)
		pass(Interval)

		c.stop(two)
		one.serve(5, "Produce", "NONE", 0.005)
		pass(Interval)

		got := one.Hour().Samples
		if len(got) != 2 || got[0].Produces != 10 || got[1].Produces != 1 || !slices.Equal(got[1].Missing, []int32{2}) {
			t.Errorf("samples %+v", got)
		}
	})
}

func TestNodeThatHasJustJoinedIsNotMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, up: make(map[int32]*testNode)}
		c.forming.Store(true)
		one := c.start(1)
		c.start(2)
		pass(2*Interval + time.Second)

		c.forming.Store(false)
		pass(3 * Interval)

		got := one.Hour().Samples
		if len(got) < 3 || slices.ContainsFunc(got, func(s Sample) bool { return s.Missing != nil }) {
			t.Errorf("samples %+v", got)
		}
	})
}

func TestCountersOfTwoProcessesAreNotCompared(t *testing.T) {
	before := map[int32]*counters{1: {Started: 1, Uptime: time.Second, Traffic: Traffic{Produces: 9}}}
	after := map[int32]*counters{1: {Started: 2, Uptime: 3 * time.Second}}

	if s := between([]int32{1}, before, after); s.Produces != 0 || len(s.Missing) != 1 {
		t.Errorf("%+v", s)
	}
}

func TestPauseLeavesAGap(t *testing.T) {
	withTwoNodes(t, func(t *testing.T, _ *testCluster, one, _ *testNode) {
		pass(Interval)
		one.running.Stop()
		pass(time.Minute)
		one.resume()
		pass(2 * Interval)

		if got := one.Hour().Samples; len(got) != 2 || got[1].From-got[0].To < time.Minute {
			t.Errorf("samples %+v", got)
		}
	})
}

func TestRollingRestartKeepsTheHour(t *testing.T) {
	withTwoNodes(t, func(t *testing.T, c *testCluster, one, two *testNode) {
		elected := time.Now()
		one.sees(raftnode.LeaderChange{At: elected, Term: 3, From: 1, To: 2}, raftnode.LeaderChange{At: elected, Term: 2, To: 1})
		one.serve(50, "Produce", "NONE", 0.005)
		pass(time.Minute)

		c.stop(two)
		c.start(2)
		pass(time.Minute + time.Second)
		c.stop(one)
		one = c.start(1)
		pass(time.Minute)

		h := one.Hour()
		if len(h.Changes) != 1 || h.Now-h.Changes[0].At != time.Since(elected) {
			t.Fatalf("at %v the changes are %+v", h.Now, h.Changes)
		}
		if s := h.Samples[0]; s.Produces != 10 || s.From > h.Changes[0].At || s.To < h.Changes[0].At {
			t.Errorf("the first sample is %+v, and the change at %v", s, h.Changes[0].At)
		}
		for i, s := range h.Samples[1:] {
			if s.From != h.Samples[i].To {
				t.Errorf("%+v follows %+v", s, h.Samples[i])
			}
		}
	})
}

func TestOnlyAnHourIsKept(t *testing.T) {
	h := Hour{Samples: []Sample{{To: time.Minute}, {To: 3 * time.Minute}}, Changes: []Change{{At: 3 * time.Minute}, {At: time.Minute}}}
	h.trim(62 * time.Minute)

	if len(h.Samples) != 1 || len(h.Changes) != 1 || h.Samples[0].To != 3*time.Minute || h.Changes[0].At != 3*time.Minute {
		t.Errorf("%+v", h)
	}
}

// Whatever a peer sends, the samples stay in order, and this node's own are kept.
func FuzzPeerResponses(f *testing.F) {
	f.Add([]byte(`{"now_ns":50,"samples":[{"from_ns":9,"to_ns":70},{"from_ns":1,"to_ns":5}],"changes":[{"at_ns":99}]}`))
	f.Add([]byte(`{"uptime_ns":5,"produces":3,"latency":{"1000":3,"-1":0}}`))

	f.Fuzz(func(t *testing.T, raw []byte) {
		var c *counters
		if json.Unmarshal(raw, &c) == nil {
			s := between([]int32{1}, map[int32]*counters{1: {}}, map[int32]*counters{1: c})
			if math.IsNaN(s.P99) || math.IsNaN(s.Produces) {
				t.Errorf("%+v", s)
			}
		}

		var theirs Hour
		if json.Unmarshal(raw, &theirs) != nil {
			return
		}
		h := Hour{Samples: []Sample{{From: 10, To: 20}}}
		h.prepend(theirs, 20)

		if len(h.Samples) > maxSamples || h.Samples[len(h.Samples)-1].From != 10 {
			t.Errorf("samples %+v", h.Samples)
		}
		for i, s := range h.Samples[1:] {
			if s.From < h.Samples[i].To {
				t.Errorf("%+v follows %+v", s, h.Samples[i])
			}
		}
	})
}
