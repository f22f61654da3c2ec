//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// witnessLimit is the witness's raft.log_limit_bytes. The other nodes have far more room.
const witnessLimit = 24 << 20

// tinyLog lets a log keep nothing but what is needed.
func tinyLog(n *harness.Node) []string {
	limit := 8 * witnessLimit
	if n.Witness {
		limit = witnessLimit
	}
	return n.Flushing("raft.snapshot_bytes=256KiB", "raft.log_retain_bytes=1", fmt.Sprint("raft.log_limit_bytes=", limit),
		"raft.leader_rebalance_delay=1s")
}

// TestWitnessFailures takes two brokers, A and B, and a witness, W, through every row of the table of
// failures in docs/start/witness.md. The cases share a cluster, so the first that fails ends the test.
func TestWitnessFailures(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, opts harness.ClusterOpts) {
		opts.Settings = tinyLog
		r := newWitnessRun(t, opts)
		defer func() { r.c.T = t }()
		for _, row := range []struct {
			name string
			run  func()
		}{
			{"W-away", r.witnessAway},
			{"B-away-A-lost", func() { r.awayAndLost(false) }}, // W has begun from a snapshot
			{"W-lost", r.witnessLost},
			{"B-away-restarts-A-lost", func() { r.awayAndLost(true) }},
			{"A-away", func() { r.brokerAway(r.a, r.b) }},
			{"B-away", func() { r.brokerAway(r.b, r.a) }},
			{"B-away-min-insync-replicas", r.guardedTopic},
			{"B-away-transactions", r.transactions},
			{"B-catches-up-A-lost", r.catchesUpAndLost},
			{"A-and-B-cut-apart", r.cutApart},
			{"B-away-beyond-the-limit", r.beyondTheLimit},
			{"B-excused-A-lost", r.excused},
			{"B-loses-its-disk", r.diskLost},
			{"B-copies-A-lost", r.copiesAndLost},
			{"A-and-B-lost", r.bothLost},
		} {
			if !t.Run(row.name, func(t *testing.T) { r.begin(t, row.name); row.run(); r.end() }) {
				return
			}
		}
		t.Run("W-and-A-lost", func(t *testing.T) { r.begin(t, "W-and-A-lost"); r.witnessAndBrokerLost() })
	})
}

func (r *witnessRun) witnessAway() {
	r.c.TakeAway(r.w)
	r.outrun(r.a)
	r.c.RestartNode(r.w.ID)
}

// witnessLost: its replacement makes no broker copy anything.
func (r *witnessRun) witnessLost() {
	copies := func() float64 { return r.recoveries(r.a, "copy") + r.recoveries(r.b, "copy") }
	before := copies()
	r.c.Lose(r.w)
	r.outrun(r.a)
	r.replace(r.w)
	if n := copies() - before; n > 0 {
		r.t.Errorf("%v partitions were copied", n)
	}
}

func (r *witnessRun) brokerAway(away, stays *harness.Node) {
	r.c.TakeAway(away)
	r.outrun(stays)
	r.goesOnAt(stays)
	r.c.RestartNode(away.ID)
	r.filledByRaft(away)
}

// awayAndLost: what A has acknowledged alone is on W. With restarts, A and W must know the floor from
// their disks, for B cannot tell them.
func (r *witnessRun) awayAndLost(restarts bool) {
	r.freeLogs()
	r.c.TakeAway(r.b)
	r.outrun(r.a)
	if restarts {
		for _, n := range []*harness.Node{r.w, r.a} {
			r.c.TakeAway(n)
			r.c.RestartNode(n.ID)
			r.outrun(r.a)
		}
	}
	r.c.Lose(r.a)
	if restarts {
		r.c.TakeAway(r.w)
		r.c.RestartNode(r.w.ID)
	}
	r.filledByWitness()
	r.replace(r.a)
}

// guardedTopic: with W, one broker is enough for min.insync.replicas=2, also to create such a topic.
func (r *witnessRun) guardedTopic() {
	r.createGuarded("guarded-before")
	r.c.TakeAway(r.b)
	r.write()
	r.createGuarded("guarded-meanwhile")
	var all []*harness.History
	for _, topic := range []string{"guarded-before", "guarded-meanwhile"} {
		all = append(all, harness.NewHistory(topic))
		harness.ProduceAll(r.t, all[len(all)-1], r.c.Bootstrap(), "guarded", witnessParts, 20)
	}
	r.c.RestartNode(r.b.ID)
	r.c.WaitHealthy()
	for _, h := range all {
		r.c.WaitBrokersHold(r.c.Serving(), h.Topic, h.Ends())
		h.Check(r.c.ReadBrokers(r.c.Serving(), h.Topic, witnessParts), witnessParts).Report(r.t)
	}
}

// transactions begin and end while B is away. One is open when A is lost, and B commits it.
func (r *witnessRun) transactions() {
	const topic = "orders"
	r.c.CreateTopic(r.a, topic, witnessParts)
	p := newTransactor(r.t, r.c, "orders")
	p.write(topic, witnessParts, "before")
	r.c.TakeAway(r.b)
	p.commit()
	p.write(topic, witnessParts, "aborted")
	if err := p.EndTransaction(p.ctx, kgo.TryAbort); err != nil {
		r.t.Fatal(err)
	}
	next := newTransactor(r.t, r.c, "new")
	next.write(topic, witnessParts, "meanwhile")
	next.commit()
	readsCommitted(r.t, r.c.Bootstrap(), topic, witnessParts, "before", "meanwhile")
	r.outrun(r.a)
	next.write(topic, witnessParts, "open")
	r.c.Lose(r.a)
	r.filledByWitness()
	next.commit()
	r.replace(r.a)
	for _, addr := range []string{r.b.KafkaAddr(), r.a.Broker.Addr(), r.b.Broker.Addr()} {
		readsCommitted(r.t, []string{addr}, topic, witnessParts, "before", "meanwhile", "open")
	}
}

// bulkOn returns how many batches of bulkTopic a node's broker has.
func bulkOn(ctx context.Context, n *harness.Node) (sum int64, err error) {
	for p := range int32(witnessParts) {
		end, failed := harness.EndOffset(ctx, n.Broker.Addr(), bulkTopic, p)
		sum, err = sum+end, errors.Join(err, failed)
	}
	return sum, err
}

// hasBulk returns bulkOn once the broker responds, and it is above a number.
func (r *witnessRun) hasBulk(n *harness.Node, above int64) (sum int64) {
	r.t.Helper()
	r.await(fmt.Sprintf("bulk on the broker of node %d", n.ID), func(ctx context.Context) (err error) {
		if sum, err = bulkOn(ctx, n); err == nil && sum <= above {
			err = fmt.Errorf("it has %d batches", sum)
		}
		return err
	})
	return sum
}

// catchesUpAndLost loses A while B gets the log over slow links.
func (r *witnessRun) catchesUpAndLost() {
	r.freeLogs()
	r.c.TakeAway(r.b)
	r.bulk(witnessLimit / witnessParts / 2)
	r.outrun(r.a)
	all := r.hasBulk(r.a, 0)
	r.c.RestartBrokerOf(r.b)
	before := r.hasBulk(r.b, -1)
	const delay = 100 * time.Millisecond // for each 64 KiB
	fast := []func(){r.net.Slow(r.a.ID, r.b.ID, delay), r.net.Slow(r.w.ID, r.b.ID, delay)}
	r.b.StartProxy(r.t)
	r.hasBulk(r.b, before)
	r.c.Lose(r.a)
	if got := r.hasBulk(r.b, before); got >= all {
		r.t.Errorf("B had all %d batches when A was lost: the case shows nothing", got)
	}
	for _, f := range fast {
		f()
	}
	r.filledByRaft(r.b)
	r.goesOnAt(r.b)
	r.hasBulk(r.b, all-1)
	r.replace(r.a)
}

// cutApart: clients reach both, and every partition goes on for longer than any hand-over waits.
func (r *witnessRun) cutApart() {
	const topic = "cut"
	r.c.CreateTopic(r.a, topic, witnessParts)
	load := harness.StartWorkload(r.t, r.c.Bootstrap(), topic, witnessParts, 50*time.Millisecond, "p1")
	mend := []func(){r.net.Swallow(r.a.ID, r.b.ID), r.net.Swallow(r.b.ID, r.a.ID)}
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*witnessFor)
	defer cancel()
	cut := time.Now()
	if err := load.H.WaitAcks(ctx, witnessParts, cut, 200); err != nil {
		r.t.Fatal(err)
	}
	r.write() // a client that is new
	r.unseen(ctx)
	r.t.Logf("longest pause of a partition: %s", harness.Ms(load.H.WorstGap([]int32{0, 1, 2}, cut, time.Now())))
	for _, f := range mend {
		f()
	}
	r.c.WaitHealthy()
	finishWitnessed(ctx, r.c, load, witnessParts)
}

// toTheLimit takes B away, and writes to one partition until producers wait. The limit that counts is W's.
func (r *witnessRun) toTheLimit() {
	r.t.Helper()
	r.freeLogs()
	r.c.TakeAway(r.b)
	r.write()
	acked := 0
	r.await("producers to wait", func(ctx context.Context) error {
		for r.offer(ctx, 1) == nil {
			acked += bulkBatch
			if acked > witnessLimit {
				r.t.Fatalf("%d MiB are acknowledged, more than the witness has room for", acked>>20)
			}
		}
		s, err := r.a.Status(ctx)
		if err == nil && !strings.Contains(strings.Join(s.Problems(), "\n"), "node 2 slows producers") {
			err = fmt.Errorf("status does not say for which node they wait: %q", s.Problems())
		}
		if err == nil && acked < witnessLimit/witnessParts/2 {
			err = fmt.Errorf("only %d bytes are acknowledged", acked)
		}
		if err == nil && r.offer(ctx, 1) == nil {
			acked, err = acked+bulkBatch, errors.New("it goes on")
		}
		return err
	})
	r.t.Logf("producers wait after %.1f MiB; the witness's limit is %d MiB for %d Raft groups", float64(acked)/(1<<20), witnessLimit>>20, witnessParts)
}

// beyondTheLimit: producers wait, nothing is given up, and they go on when B is back.
func (r *witnessRun) beyondTheLimit() {
	r.toTheLimit()
	r.c.RestartNode(r.b.ID)
	r.filledByRaft(r.b)
	r.bulk(bulkBatch)
}

// excused: producers go on with one copy, but not those that ask for two.
func (r *witnessRun) excused() {
	const guarded = "guarded"
	r.createGuarded(guarded)
	r.toTheLimit()
	r.await("B to be excused", func(ctx context.Context) error {
		_, err := r.w.CLI(ctx, "members", "excuse", strconv.Itoa(r.b.ID))
		return err
	})
	r.says(r.a, "one copy")
	r.says(r.w, "one copy")
	r.bulk(witnessLimit / 2) // more than a group's share of the limit
	r.outrun(r.a)
	_, code, err := harness.RawProduce(r.t.Context(), r.a.KafkaAddr(), guarded, 0, harness.FixedBatch("on one disk"))
	if err != nil || code != kerr.NotEnoughReplicas.Code {
		r.t.Errorf("a topic with min.insync.replicas=2 answers %s, %v", harness.CodeName(code), err)
	}
	// A keeps its disks, so that the next case has a cluster. B cannot tell.
	r.c.TakeAway(r.a)
	r.c.RestartNode(r.b.ID)
	r.servesNothing(r.b, r.h.Topic)
	r.c.RestartNode(r.a.ID)
	r.c.WaitHealthy() // which ends the excuse
	harness.ProduceAll(r.t, harness.NewHistory(guarded), r.c.Bootstrap(), "guarded", witnessParts, 1)
}

// servesNothing watches a node that has a majority with W, and lacks records of each partition.
func (r *witnessRun) servesNothing(n *harness.Node, topic string) {
	r.t.Helper()
	r.await("B to know that it is incomplete", func(ctx context.Context) error {
		out, err := n.CLI(ctx, "status", "-o", "json")
		if !strings.Contains(out, `"copying"`) {
			return errors.Join(err, errors.New("nothing is being copied"))
		}
		return nil
	})
	watch, cancel := context.WithTimeout(r.t.Context(), 5*time.Second)
	defer cancel()
	_ = harness.WaitUntil(watch, 100*time.Millisecond, func(ctx context.Context) error {
		for p := range int32(witnessParts) {
			if end, err := harness.EndOffset(ctx, n.KafkaAddr(), topic, p); err == nil {
				r.t.Fatalf("node %d serves its incomplete %s/%d, up to %d", n.ID, topic, p, end)
			}
		}
		return errors.New("watching")
	})
	noAck(r.t, n, topic)
}

func (r *witnessRun) diskLost() {
	r.outrun(r.b)
	r.c.WipeBrokerOf(r.t.Context(), r.b)
	r.write()
}

// copiesAndLost: B has lost its broker's disk, and copies slowly.
func (r *witnessRun) copiesAndLost() {
	r.outrun(r.b)
	r.c.TakeAway(r.b)
	usual := r.b.Settings
	r.b.Settings = append(slices.Clone(usual), "recovery.copy_bytes_per_second=64KiB")
	r.c.WipeBrokerOf(r.t.Context(), r.b)
	r.b.StartProxy(r.t)
	r.says(r.a, "one copy")
	r.write()
	r.c.TakeAway(r.a) // with its disks, as in excused
	r.servesNothing(r.b, bulkTopic)
	r.b.StopProxy(r.t)
	r.b.Settings = usual
	r.b.StartProxy(r.t)
	r.c.RestartNode(r.a.ID)
}

func (r *witnessRun) recoverOn(n *harness.Node) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), witnessFor)
	defer cancel()
	return harness.RunTool(ctx, n.Bin, "recover", "--config", n.ConfFile(), "--accept-data-loss")
}

// bothLost: a witness is no backup, and does not pretend to be one. A and B keep their disks, as in excused.
func (r *witnessRun) bothLost() {
	r.c.TakeAway(r.a)
	r.c.TakeAway(r.b)
	r.says(r.w, "has no leader")
	r.w.StopProxy(r.t)
	if out, err := r.recoverOn(r.w); err == nil || !strings.Contains(out, "witness") {
		r.t.Fatalf("recover on the witness: %v: %s", err, out)
	}
	for _, n := range r.c.Nodes {
		r.c.RestartNode(n.ID)
	}
}

// witnessAndBrokerLost: B stops, and goes on alone after recover, with all that had reached it.
func (r *witnessRun) witnessAndBrokerLost() {
	r.c.Lose(r.w)
	r.c.Lose(r.a)
	r.says(r.b, "has no leader")
	noAck(r.t, r.b, r.h.Topic)
	r.b.StopProxy(r.t)
	r.h.ExpectGaps(r.b.Recover(r.t)[r.h.Topic])
	r.b.StartProxy(r.t)
	r.goesOnAt(r.b)
	r.bulk(witnessLimit / 2) // no log waits for the lost nodes any more
}
