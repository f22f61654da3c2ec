//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/e2e/harness"
)

// finishWitnessed ends a workload, and checks what it saw against the brokers.
func finishWitnessed(ctx context.Context, c *harness.Cluster, w *harness.Workload, partitions int32) {
	c.T.Helper()
	if err := errors.Join(w.StopProducing(ctx), w.WaitConsumed(ctx)); err != nil {
		c.T.Fatalf("wait for the last answers and records: %v", err)
	}
	c.WaitBrokersHold(c.Serving(), w.H.Topic, w.H.Ends())
	w.H.Check(c.ReadBrokers(c.Serving(), w.H.Topic, partitions), partitions).Report(c.T)
}

// TestWitnessLeaderKills kills the leader of the catalog E2E_KILLS times. The witness may win any of these
// elections. No record is lost, and a member of a consumer group joins again only if it gave its session up
// itself, as in TestCoordinatorKills.
func TestWitnessLeaderKills(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, opts harness.ClusterOpts) {
		kills := harness.EnvInt(t, "E2E_KILLS", 20)
		c := harness.NewClusterWith(t, opts)
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(4+kills)*witnessFor)
		defer cancel()
		const topic, group, partitions = "kills", "group-of-five", 2 * groupMembers
		c.CreateTopic(c.Node(1), topic, partitions)
		w := harness.StartWorkload(t, c.Bootstrap(), topic, partitions, 50*time.Millisecond, "p1")
		g := startGroup(t, c, topic, group, partitions)
		balanced := func() {
			harness.WaitFor(t, "a balanced group", time.Minute, func(context.Context) error { return g.balanced() })
		}
		balanced()
		var pauses []time.Duration
		stayed := 0
		for kill := range kills {
			began, victim := g.generations(), c.Node(g.coordinator(ctx))
			died := time.Now()
			c.TakeAway(victim)
			if err := w.H.WaitAcks(ctx, partitions, time.Now(), 20); err != nil {
				t.Fatal(err)
			}
			pauses = append(pauses, w.H.WorstGap([]int32{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}, died, time.Now()))
			g.waitProcessed(ctx, fmt.Sprintf("after kill %d", kill+1), died, time.Minute)
			c.RestartNode(victim.ID)
			c.WaitHealthy()
			balanced()
			if now, gaveUp := g.generations(), g.gaveUp.Swap(false); now == began {
				stayed++
			} else if !gaveUp {
				t.Errorf("kill %d, of node %d: the members were %s and are %s", kill+1, victim.ID, began, now)
			}
		}
		t.Logf("longest pause of a partition at each kill: %s; median %s", list(pauses), harness.Ms(harness.Median(pauses)))
		t.Logf("the group kept its generation through %d of %d kills", stayed, kills)
		if stayed == 0 {
			t.Error("at every kill a member gave its session up: the test shows nothing about the group")
		}
		finishWitnessed(ctx, c, w, partitions)
		g.waitAll(ctx, w.H.Ends())
		c.Verify()
	})
}

// TestWitnessPoisonedBatch is TestPoisonedBatch with a witness, which is not asked about a batch.
func TestWitnessPoisonedBatch(t *testing.T) {
	poisonedBatch(t, true, func(r *poisonRun) {
		r.c.KillNode(3)
		r.settle()
		lead := r.leader()
		before := len(lead.LogLines("permanently refuses a committed batch"))
		_, code, _, err := harness.RawProduceBytes(r.ctx, lead.KafkaAddr(), poisonTopic, 0, poisoned("garbage"), 25*time.Second)
		if err != nil || code != kerr.InvalidRecord.Code {
			t.Fatalf("with the witness down, poison is answered with %s, %v", harness.CodeName(code), err)
		}
		r.cutEverywhere(r.refused(lead, before))
		r.c.RestartNode(3)
		r.c.WaitHealthy()
	})
}

// TestWitnessAdoption: one broker's topic is adopted and copied to the other, which serves it with the
// witness when the first is lost.
func TestWitnessAdoption(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, opts harness.ClusterOpts) {
		ctx, cancel := context.WithTimeout(t.Context(), 4*witnessFor)
		defer cancel()
		const topic, partitions = "old", 3
		h := harness.NewHistory(topic)
		opts.Seed = func(c *harness.Cluster) {
			addr := c.Node(1).Broker.Addr()
			if err := harness.CreateLocalTopic(ctx, addr, topic, partitions); err != nil {
				t.Fatal(err)
			}
			// Without a producer id: the embedded broker may give one of those that nodes write with.
			for i := range int32(50 * partitions) {
				p := i % partitions
				counter := h.Sent("before", p)
				offset, code, err := harness.RawProduce(ctx, addr, topic, p, harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1,
					Values: []string{harness.Payload("before", counter, p)}})
				if err != nil || code != 0 {
					t.Fatalf("write to the broker: %s, %v", harness.CodeName(code), err)
				}
				h.Ack("before", counter, offset, time.Now())
			}
		}
		c := harness.NewClusterWith(t, opts)
		if outcomes, err := adopt(ctx, t, c.Node(2), "--all"); err != nil || !slices.Equal(outcomes[topic].Result.Holders, []int{1}) ||
			!slices.Equal(outcomes[topic].Result.Copying, []int{2}) {
			t.Fatalf("adopt: %+v, %v", outcomes, err)
		}
		harness.ProduceAll(t, h, c.Bootstrap(), "adopted", partitions, 20)
		waitComplete(c, ctx, c.Node(2), topic, h.Ends())
		c.WaitHealthy()
		c.Verify()
		c.Lose(c.Node(1))
		harness.ProduceAll(t, h, c.Bootstrap(), "without the first", partitions, 20)
		h.Check(c.ReadBrokers([]*harness.Node{c.Node(2)}, topic, partitions), partitions).Report(t)
	})
}

// TestWitnessGrows makes two nodes and a witness of one node, and then three nodes of those: under load,
// and with a kill during each step.
func TestWitnessGrows(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, opts harness.ClusterOpts) {
		opts.Begin, opts.Spare, opts.Settings = 1, 3, tinyLog
		c := harness.NewClusterWith(t, opts)
		ctx, cancel := context.WithTimeout(t.Context(), 6*memberStep)
		defer cancel()
		const topic, partitions = "members", 6
		if err := harness.CreateTopic(ctx, c.Node(1).KafkaAddr(), topic, partitions, 1); err != nil {
			t.Fatal(err)
		}
		w := harness.StartWorkload(t, []string{c.Node(1).KafkaAddr(), c.Node(2).KafkaAddr()}, topic, partitions, 50*time.Millisecond, "p1")
		m := &membership{c: c, w: w, ctx: ctx, partitions: partitions}
		m.grow(2)
		m.grow(3)
		survives := func(n *harness.Node) {
			c.TakeAway(n)
			m.flows(fmt.Sprintf("without node %d", n.ID))
			c.RestartNode(n.ID)
			c.WaitHealthy()
		}
		survives(c.Node(1))
		m.grow(4)
		m.shrink(3)
		survives(c.Node(2))
		finishWitnessed(ctx, c, w, partitions)
		c.Verify()
	})
}

// TestWitnessMemory prints the resident memory of a witness with the default settings: idle, under load, and
// idle again. An idle one may take 50 MiB.
func TestWitnessMemory(t *testing.T) {
	const most = 50 << 20
	if harness.EnvOr("E2E_RACE", "") == "1" {
		t.Skip("cannot run: the race detector takes several times the memory")
	}
	c := harness.NewClusterWith(t, harness.ClusterOpts{Witness: true, Embedded: true})
	resident := func(when string) int64 {
		n := harness.ResidentBytes(c.Node(3).Proc.PID)
		t.Logf("%s: %.1f MiB", when, float64(n)/(1<<20))
		return n
	}
	const topic, partitions = "memory", 24
	c.CreateTopic(c.Node(1), topic, partitions)
	harness.ProduceAll(t, harness.NewHistory(topic), c.Bootstrap(), "few", partitions, 10)
	if n := resident("idle, after a few records"); n == 0 || n > most {
		t.Errorf("want at most %d MiB", most>>20)
	}
	fillTopic(t, c.Bootstrap(), topic, partitions, 128<<20)
	resident("right after 128 MiB of records")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	begin := time.Now()
	err := harness.WaitUntil(ctx, time.Second, func(context.Context) error {
		if n := harness.ResidentBytes(c.Node(3).Proc.PID); n == 0 || n > most {
			return fmt.Errorf("it has %d MiB, want at most %d", n>>20, most>>20)
		}
		return nil
	})
	resident(fmt.Sprintf("idle again for %s", time.Since(begin).Round(time.Second)))
	if err != nil {
		t.Error(err)
	}
}
