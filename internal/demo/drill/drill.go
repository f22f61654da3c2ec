// Package drill measures what the failure of a node costs. It writes numbered records through the proxies, kills the node of a
// leader and starts it again, reads the records back from every broker and counts them.
//
// The drill shares no code with the checker of the chaos tests. It ships in the binary and counts records for each broker, while
// the checker judges a history that includes unknown outcomes.
package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// DefaultRate is the number of records per second, over all partitions.
	DefaultRate = 600
	// MaxRate bounds the memory for counting.
	MaxRate = 20_000

	partitions = 3
)

// phases are how long the drill writes before the kill, at least while the node is dead,
// and after its return.
type phases struct{ before, down, after time.Duration }

// ErrSlow is returned when a step takes longer than Config.Timeout.
var ErrSlow = errors.New("timed out")

// Node has the addresses of a node and its broker.
type Node struct {
	ID            int32
	Kafka, Broker string // host:port
}

// Nodes kills and starts nodes. One goroutine calls its methods.
type Nodes interface {
	// Kill kills a node and its broker, and returns when both have ended.
	Kill(ctx context.Context, id int32) error
	// Start starts both again. It need not wait until they serve clients.
	Start(ctx context.Context, id int32) error
	// Recovered returns when all nodes serve clients and none is behind.
	Recovered(ctx context.Context) error
}

type Config struct {
	Nodes []Node
	// Topic is created with three partitions if it does not exist.
	Topic string
	// Rate is the number of records per second, from 1 to MaxRate.
	Rate int
	// Timeout bounds each wait: for leaders, for the first acknowledgement after the
	// kill, for the recovery, and for missing records on a broker.
	Timeout time.Duration
	Say     func(format string, args ...any)
	// Progress is called when a step begins, from 1 to Steps.
	Progress func(step int, what string)
}

const Steps = 6

// Result has the measurements. Times are from this process's monotonic clock.
type Result struct {
	Topic     string `json:"topic"`
	Killed    int32  `json:"killed_node"`
	Partition int32  `json:"partition"` // a partition that the killed node led
	NewLeader int32  `json:"new_leader"`

	Written        int `json:"written"`
	Acknowledged   int `json:"acknowledged"`
	Unacknowledged int `json:"unacknowledged"` // may be there or not
	Lost           int `json:"lost"`           // acknowledged, but missing on a broker
	Duplicated     int `json:"duplicated"`     // more than once on a broker
	OutOfOrder     int `json:"out_of_order"`   // behind a later record of the same partition

	// The longest pause between two acknowledgements of one partition: before the kill,
	// and since the kill in partitions that the killed node led, and in others.
	PauseBefore time.Duration `json:"pause_before_ns"`
	Pause       time.Duration `json:"pause_ns"`
	PauseOthers time.Duration `json:"pause_others_ns"`
	// Recovery is the time from the restart until all nodes serve clients.
	Recovery time.Duration `json:"recovery_ns"`

	Brokers []BrokerCount `json:"brokers"`
}

// BrokerCount counts the drill's records on one broker.
type BrokerCount struct {
	Node       int32 `json:"node"`
	Records    int   `json:"records"` // distinct records
	Lost       int   `json:"lost"`
	Duplicated int   `json:"duplicated"`
	OutOfOrder int   `json:"out_of_order"`
}

// OK reports whether no record was lost, duplicated or out of order.
func (r *Result) OK() bool {
	return r.Acknowledged > 0 && r.Lost == 0 && r.Duplicated == 0 && r.OutOfOrder == 0
}

// Run runs the drill. If it returns an error, the drill is incomplete and says nothing
// about lost records. Then, or if ctx ends, a node may be left dead. The topic always
// remains.
func Run(ctx context.Context, cfg Config, nodes Nodes) (*Result, error) {
	d := &drill{cfg: cfg, nodes: nodes, phases: phases{before: 2 * time.Second, down: 3 * time.Second, after: 2 * time.Second}}
	return d.run(ctx)
}

// drill is one run. One goroutine uses it.
type drill struct {
	cfg    Config
	nodes  Nodes
	phases phases
	w      *writer
	led    []int32 // partitions that the killed node led
	result Result
	steps  int // how many have begun
}

func (d *drill) step(what string) {
	d.steps++
	d.cfg.Progress(d.steps, what)
}

func (d *drill) run(ctx context.Context) (*Result, error) {
	d.step("leaders")
	var addrs []string
	for _, n := range d.cfg.Nodes {
		addrs = append(addrs, n.Kafka)
	}
	w, err := newWriter(addrs, d.cfg.Topic, d.cfg.Rate)
	if err != nil {
		return nil, err
	}
	defer w.close()
	d.w = w
	if err := d.within(ctx, "the topic has leaders", w.prepare); err != nil {
		return nil, err
	}
	if err := d.within(ctx, "all nodes serve", d.nodes.Recovered); err != nil {
		return nil, err
	}
	d.cfg.Say("writing numbered records to topic %s, %d a second over %d partitions", d.cfg.Topic, d.cfg.Rate, partitions)
	d.step("writing")
	w.start()
	if err := d.keepWriting(ctx, d.phases.before, w.now()); err != nil {
		return nil, err
	}
	killed, err := d.kill(ctx)
	if err != nil {
		return nil, err
	}
	d.step("writing on")
	if err := d.keepWriting(ctx, d.phases.after, w.now()); err != nil {
		return nil, err
	}
	if err := d.within(ctx, "what was written is acknowledged", w.finish); err != nil {
		return nil, err
	}
	d.count(killed)
	d.step("reading everything back from each broker")
	return &d.result, d.readBack(ctx)
}

// kill kills the node of a leader, starts it again and waits for its recovery. It returns
// the time of the kill.
func (d *drill) kill(ctx context.Context) (killed time.Duration, err error) {
	leaders, err := d.leaders(ctx)
	if err != nil {
		return 0, err
	}
	victim := leaders[0]
	r := &d.result
	r.Topic = d.cfg.Topic
	r.Killed = victim
	r.Partition = 0
	for p, l := range leaders {
		if l == victim {
			d.led = append(d.led, int32(p))
		}
	}
	d.step(fmt.Sprintf("killing node %d", victim))
	d.cfg.Say("node %d leads partition %d: kill -9 of the node and its broker", victim, r.Partition)
	killed = d.w.now()
	if err := d.nodes.Kill(ctx, victim); err != nil {
		return 0, fmt.Errorf("kill node %d: %w", victim, err)
	}
	dead := d.w.now()
	if err := d.keepWriting(ctx, d.phases.down, dead); err != nil {
		return 0, err
	}
	if leaders, err = d.leaders(ctx); err != nil {
		return 0, err
	}
	r.NewLeader = leaders[r.Partition]
	d.cfg.Say("node %d leads it now, and records are acknowledged again; starting node %d", r.NewLeader, victim)
	d.step(fmt.Sprintf("node %d comes back", victim))
	back := d.w.now()
	if err := d.nodes.Start(ctx, victim); err != nil {
		return 0, fmt.Errorf("start node %d again: %w", victim, err)
	}
	if err := d.within(ctx, fmt.Sprintf("node %d serves again", victim), d.nodes.Recovered); err != nil {
		return 0, err
	}
	r.Recovery = d.w.now() - back
	d.cfg.Say("node %d serves again after %.1f s", victim, r.Recovery.Seconds())
	return killed, nil
}

func (d *drill) leaders(ctx context.Context) (leaders []int32, err error) {
	err = d.within(ctx, "every partition has a leader", func(ctx context.Context) error {
		leaders, err = d.w.awaitLeaders(ctx)
		return err
	})
	return leaders, err
}

// keepWriting returns after at least the given duration, once each partition has acknowledged
// a record that was written after since.
func (d *drill) keepWriting(ctx context.Context, duration, since time.Duration) error {
	select {
	case <-time.After(duration):
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return d.within(ctx, "records are acknowledged", func(ctx context.Context) error {
		return d.w.awaitAcks(ctx, since)
	})
}

// within bounds a step by the drill's timeout.
func (d *drill) within(ctx context.Context, what string, do func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, d.cfg.Timeout)
	defer cancel()
	err := do(limited)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case limited.Err() != nil:
		return fmt.Errorf("%w: after %s, still waiting until %s: %w", ErrSlow, d.cfg.Timeout, what, err)
	}
	return err
}

// count evaluates the writer's measurements.
func (d *drill) count(killed time.Duration) {
	r := &d.result
	r.Written = len(d.w.records)
	for _, rec := range d.w.records {
		if rec.acked {
			r.Acknowledged++
		} else {
			r.Unacknowledged++
		}
	}
	for p := range int32(partitions) {
		acks := d.w.acks(p)
		r.PauseBefore = max(r.PauseBefore, longestPause(acks, 0, killed))
		// A pause that began before the kill and ended after it belongs to the kill.
		pause := longestPause(acks, killed, 1<<62)
		if slices.Contains(d.led, p) {
			r.Pause = max(r.Pause, pause)
		} else {
			r.PauseOthers = max(r.PauseOthers, pause)
		}
	}
}

// longestPause returns the longest time between two consecutive acknowledgements, of
// which the second was in (from, to].
func longestPause(acks []time.Duration, from, to time.Duration) time.Duration {
	var longest time.Duration
	for i := 1; i < len(acks); i++ {
		if acks[i] > from && acks[i] <= to {
			longest = max(longest, acks[i]-acks[i-1])
		}
	}
	return longest
}
