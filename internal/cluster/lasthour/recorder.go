// Package lasthour keeps the last hour of the cluster's throughput, latency and leader changes in memory, for the status page.
//
// Every node polls the request metrics of all nodes, and keeps the sums. This adds no cost to requests, keeps a node's share after
// its process has exited, and never compares two clocks. A node that has just started gets the earlier history from its peers.
package lasthour

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

const (
	// Interval is the time between two samples.
	Interval = 5 * time.Second

	callTimeout = Interval / 2
)

var (
	requestCountersCall = peercall.NewMethod[peercall.None, *counters](transport.MethodRequestCounters, "a request for counters")
	lastHourCall        = peercall.NewMethod[peercall.None, Hour](transport.MethodLastHour, "a request for the last hour")
)

// Node is the local node's connection to the others.
type Node interface {
	peercall.Caller
	peercall.Registry
	LeaderChanges() []raftnode.LeaderChange
}

// Config says which nodes a Recorder polls.
type Config struct {
	Self int32
	// Serving returns the members that have a broker, ascending.
	Serving func() []int32
	// Alive reports whether a peer is up, and should be polled.
	Alive func(id int32) bool
}

// Recorder takes the samples of one node.
type Recorder struct {
	cfg     Config
	node    Node
	metrics *prometheus.Registry
	started time.Time

	// Owned by Run.
	last      map[int32]*counters
	lastAt    time.Duration
	inherited map[int32]bool // the peers whose hour has been read

	mu   sync.Mutex
	hour Hour
}

// New returns a Recorder for a node that is not open yet.
func New(cfg Config, n Node) *Recorder {
	r := &Recorder{cfg: cfg, node: n, metrics: prometheus.NewRegistry(), started: time.Now(), inherited: make(map[int32]bool)}

	requestCountersCall.Handle(n, func(context.Context, peercall.None) (*counters, error) { return r.ownCounters() })
	lastHourCall.Handle(n, func(context.Context, peercall.None) (Hour, error) { return r.Hour(), nil })
	return r
}

// Measure registers the collector that has the metrics of this node's requests.
func (r *Recorder) Measure(requests prometheus.Collector) { r.metrics.MustRegister(requests) }

// Hour returns what has been recorded. Any goroutine.
func (r *Recorder) Hour() Hour {
	r.mu.Lock()
	defer r.mu.Unlock()

	return Hour{Now: time.Since(r.started), Samples: slices.Clone(r.hour.Samples), Changes: slices.Clone(r.hour.Changes)}
}

// Run takes samples until ctx ends.
func (r *Recorder) Run(ctx context.Context) {
	for range watch.Each(ctx, time.Tick(Interval)) {
		if r.poll(ctx) {
			r.inherit(ctx)
		}
	}
}

// poll reads all nodes' counters, and reports whether they gave a sample.
func (r *Recorder) poll(ctx context.Context) bool {
	now := time.Since(r.started)
	nodes := r.cfg.Serving()
	read := watch.Gather(nodes, func(id int32) *counters { return r.countersOf(ctx, id) })

	// A node that has just joined was not polled before. It is not unreachable, so the chart gets a gap instead of naming it.
	joined := slices.ContainsFunc(nodes, func(id int32) bool {
		_, polled := r.last[id]
		return !polled
	})

	sample := between(nodes, r.last, read)
	sample.From = r.lastAt
	sample.To = now
	r.last = read
	r.lastAt = now

	// Drop a sample that spans a pause of this process, because the average would hide what happened during the pause.
	known := !joined && len(sample.Missing) < len(nodes) && sample.To-sample.From <= 2*Interval
	changes := r.node.LeaderChanges()

	r.mu.Lock()
	defer r.mu.Unlock()

	if known {
		r.hour.Samples = append(r.hour.Samples, sample)
	}
	for _, c := range changes {
		if c.From != 0 { // else this node has only learned who leads
			r.hour.addChange(Change{At: c.At.Sub(r.started), Group: c.Group, Term: c.Term, From: c.From, To: c.To, Why: c.Why})
		}
	}
	r.hour.trim(now)
	return known
}

// countersOf returns nil for a node that is down or slow. The sample then names it as missing.
func (r *Recorder) countersOf(ctx context.Context, id int32) *counters {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	var c *counters
	var err error
	switch {
	case id == r.cfg.Self:
		c, err = r.ownCounters()
	case r.cfg.Alive(id):
		c, err = requestCountersCall.Ask(ctx, r.node, id, peercall.None{})
	}
	if err != nil {
		return nil
	}
	return c
}

// inherit fetches each peer's history once, so that the history survives a rolling restart.
func (r *Recorder) inherit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	for _, id := range r.cfg.Serving() {
		if id == r.cfg.Self || r.last[id] == nil || r.inherited[id] {
			continue
		}

		theirs, err := lastHourCall.Ask(ctx, r.node, id, peercall.None{})
		if err != nil {
			continue // asked again after the next sample
		}
		r.inherited[id] = true

		r.mu.Lock()
		r.hour.prepend(theirs, time.Since(r.started))
		r.mu.Unlock()
	}
}
