//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// compatKill is one kill of a node that several clients go through together:
// starting a killed node again takes longer than everything else.
type compatKill struct {
	victim    int
	groups    sync.WaitGroup // members that have joined and committed
	producers sync.WaitGroup // that have written their first records
	ready     sync.WaitGroup // the clients that wait for the kill
	killed    chan struct{}
}

// compatTicket is one participant's; it belongs to one goroutine.
type compatTicket struct {
	round          *compatKill
	started, ready func() // only the first call counts
}

func (k *compatKill) ticket(f *compatFeature) *compatTicket {
	kind := &k.producers
	if f.group {
		kind = &k.groups
	}

	kind.Add(1)
	k.ready.Add(1)
	return &compatTicket{round: k, started: sync.OnceFunc(kind.Done), ready: sync.OnceFunc(k.ready.Done)}
}

// arrive says that the kill may come, or that it need not wait.
func (kt *compatTicket) arrive() {
	kt.started()
	kt.ready()
}

// await returns when the node is dead.
func (kt *compatTicket) await() {
	kt.arrive()
	<-kt.round.killed
}

// throughAKill runs the features that need one, for some clients at once, and
// brings the node back.
func throughAKill(t *testing.T, c *harness.Cluster, table *compatTable, victim int, runs []*compatRun, wanted func(*compatClient, *compatFeature) bool) {
	t.Helper()
	k := &compatKill{victim: victim, killed: make(chan struct{})}
	var work sync.WaitGroup
	var starts []func()
	for _, f := range compatFeatures {
		for _, r := range runs {
			if !f.kills || !wanted(r.cl, f) {
				continue
			}
			mine := &compatRun{c: r.c, cl: r.cl, shared: r.shared, ticket: k.ticket(f)}
			starts = append(starts, func() {
				defer mine.ticket.arrive()
				mine.one(t, table, f)
			})
		}
	}
	if len(starts) == 0 {
		return
	}
	for _, start := range starts {
		work.Go(start)
	}
	k.ready.Wait()
	c.KillNode(victim)
	t.Logf("killed proxy and broker of node %d", victim)
	close(k.killed)
	work.Wait()
	c.RestartNode(victim)
	c.WaitHealthy()
	c.Verify()
}

// leaderKill: proxy and broker of a leader are killed while the client's
// producer and consumer run. Nothing may be missing, nothing may stand twice.
func leaderKill(ctx context.Context, r *compatRun) (err error) {
	const partitions = 6
	victim := r.ticket.round.victim
	p := produced{partitions: partitions, prefix: "r", count: 3000, size: 100, idempotent: true, rate: 150}
	if p.topic, err = r.withTopic(ctx, "killed", partitions); err != nil {
		return err
	}
	if err := r.leads(ctx, victim, p.topic, partitions); err != nil {
		return err
	}
	consumer, err := r.cl.start("consume", r.bootstrap(), "topic="+p.topic, "count="+strconv.Itoa(p.count))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, consumer.proc.Kill9()) }()
	r.ticket.round.groups.Wait()
	producer, err := r.cl.start(append([]string{"produce"}, p.args(r.c.Bootstrap())...)...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, producer.proc.Kill9()) }()
	if err := r.alignProducer(ctx, producer.proc, p); err != nil {
		return err
	}
	r.ticket.await()
	if ended(producer.stdout.Snapshot()) {
		return errors.New("the producer was done before the kill: nothing was shown")
	}
	if err := producer.waitFor(ctx, joinWait, "produce", ended); err != nil {
		return err
	}
	events, err := outcome(producer.stdout.Snapshot())
	if err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	records, err := onEveryBroker(ctx, r.c.Others(victim), p.topic, partitions, p.count)
	if err != nil {
		return err
	}
	if err := p.check(records); err != nil {
		return err
	}
	if err := checkAcks(r.cl, events, records, p.count); err != nil {
		return err
	}
	if err := consumer.waitFor(ctx, joinWait, "consume", ended); err != nil {
		return fmt.Errorf("%w (%d of %d records read)", err, recordsOf(consumer.stdout.Snapshot(), "r"), p.count)
	}
	if events, err = outcome(consumer.stdout.Snapshot()); err != nil {
		return fmt.Errorf("consume: %w", err)
	}
	return checkConsumed(r.cl, events, records)
}

// alignProducer returns when the producers of all clients write. It suspends this one meanwhile, which could otherwise be done before
// another's JVM has started.
func (r *compatRun) alignProducer(ctx context.Context, producer *harness.Process, p produced) error {
	if err := r.waitRecords(ctx, p.topic, p.partitions, 100); err != nil {
		return err
	}
	if err := producer.Signal(syscall.SIGSTOP); err != nil {
		return err
	}

	r.ticket.started()
	r.ticket.round.producers.Wait()
	if err := producer.Signal(syscall.SIGCONT); err != nil {
		return err
	}
	return r.waitRecords(ctx, p.topic, p.partitions, 400)
}

// leads waits until a node leads a partition of the topic: leadership moves for
// a while after a node has come back.
func (r *compatRun) leads(ctx context.Context, id int, topic string, partitions int32) error {
	return soon(ctx, time.Minute, func(ctx context.Context) error {
		leaders, err := harness.PartitionLeaders(ctx, r.c.Node(id), topic, partitions)
		if err == nil && len(harness.LedBy(leaders, id)) == 0 {
			err = fmt.Errorf("node %d leads no partition, the leaders are %v", id, leaders)
		}
		return err
	})
}

// waitRecords returns when the first node's broker holds this many records.
func (r *compatRun) waitRecords(ctx context.Context, topic string, partitions int32, count int) error {
	return soon(ctx, joinWait, func(ctx context.Context) error {
		_, total, err := endOffsets(ctx, r.c.Node(1).Broker.Addr(), topic, partitions)
		if err == nil && total < int64(count) {
			err = fmt.Errorf("%d records produced, waiting for %d", total, count)
		}
		return err
	})
}

// coordinatorKill: a group has committed; the node of its coordinator is
// killed. The offsets are still there, and the member goes on.
func coordinatorKill(ctx context.Context, r *compatRun) (err error) {
	topic, err := r.withTopic(ctx, "coordinated", compatGroupPartitions)
	if err != nil {
		return err
	}
	victim := r.ticket.round.victim
	if err := r.coordinates(ctx, victim); err != nil {
		return err
	}
	g := &groupRun{r: r, topic: topic, group: r.topic("coordinated")}
	defer g.killAll()
	m, err := g.join()
	if err != nil {
		return err
	}
	if err := g.sees(ctx, m, "one"); err != nil {
		return err
	}
	committing, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := harness.WaitUntil(committing, 100*time.Millisecond, g.committedAll); err != nil {
		return err
	}
	before, err := compatCommittedOffsets(ctx, r.c, g.group, topic, compatGroupPartitions)
	if err != nil {
		return err
	}
	r.ticket.await()
	survivors, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	var after map[int32]int64
	err = harness.WaitUntil(survivors, 100*time.Millisecond, func(ctx context.Context) error {
		var err error
		after, err = compatCommittedOffsets(ctx, r.c, g.group, topic, compatGroupPartitions)
		return err
	})
	if err != nil {
		return err
	}
	for p, was := range before {
		if after[p] < was {
			return fmt.Errorf("the group had committed %d/%d, after the kill its offset is %d", p, was, after[p])
		}
	}
	if err := produceTo(ctx, r.c, topic, compatGroupPartitions, "two", groupBatch); err != nil {
		return err
	}
	return m.waitFor(ctx, joinWait, "the records after the kill", func(all []string) bool { return recordsOf(all, "two") == groupBatch })
}

// coordinates returns when this node coordinates consumer groups: after a kill another one
// does for a while.
func (r *compatRun) coordinates(ctx context.Context, id int) error {
	return soon(ctx, time.Minute, func(ctx context.Context) error {
		at, err := coordinatorOf(ctx, r.c, "any")
		if err == nil && at != id {
			err = fmt.Errorf("node %d coordinates, not node %d", at, id)
		}
		return err
	})
}
