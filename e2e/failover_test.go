//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// The bounds of the promise: how long producing may stand still when the
// leader's machine is gone.
const (
	medianGap = time.Second
	worstGap  = 3 * time.Second
)

// TestFailover kills a leader's proxy and broker E2E_KILLS times, each time
// another node, under a running idempotent producer and a consumer, and proves
// that nothing acknowledged was lost, moved or doubled on any broker.
func TestFailover(t *testing.T) {
	c := harness.SharedCluster(t)
	kills := harness.EnvInt(t, "E2E_KILLS", 10)
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(2+kills)*2*time.Minute)
	defer cancel()
	const topic, javaTopic, partitions = "failover", "failover-java", 6
	c.CreateTopic(c.Node(1), topic, partitions)
	c.CreateTopic(c.Node(1), javaTopic, partitions)
	java := harness.StartJavaProducer(t, c.Dir, c.Bootstrap(), javaTopic, 100)
	w := harness.StartWorkload(t, c.Bootstrap(), topic, partitions, 50*time.Millisecond, "p1", "p2")
	if err := w.H.WaitAcks(ctx, partitions, time.Time{}, 50); err != nil {
		t.Fatal(err)
	}

	f := &failover{c: c, w: w, topic: topic, partitions: partitions}
	for range kills {
		f.round(ctx)
	}
	f.summary()

	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := w.StopProducing(flush); err != nil {
		t.Fatalf("wait for the last answers: %v", err)
	}
	if err := w.WaitConsumed(flush); err != nil {
		t.Errorf("consumer did not reach the last acknowledged record: %v", err)
	}
	javaAcks := java.Stop(t)
	c.WaitHealthy()
	c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
	w.H.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
	sent, acked := w.H.Counts()
	t.Logf("%d records sent, %d acknowledged, %d left open", sent, acked, sent-acked)
	if least := kills * 500; acked < least {
		t.Errorf("only %d records acknowledged over %d kills: too few to prove anything (want %d)", acked, kills, least)
	}
	harness.CheckJava(t, javaAcks, c.ReadBrokers(c.Nodes, javaTopic, partitions))
	c.Verify()
}

// failover is the loop over kills and what it measured.
type failover struct {
	c          *harness.Cluster
	w          *harness.Workload
	topic      string
	partitions int32
	lastVictim int
	gaps       []time.Duration // worst partition led by the killed node, by kill
	overall    []time.Duration // any partition at all
	restarts   []time.Duration // worst partition while the node came back
}

// round kills one leader, waits until every partition is written again, brings
// the node back and waits for health.
func (f *failover) round(ctx context.Context) {
	t := f.c.T
	t.Helper()
	victim, led := f.chooseVictim()
	killed := time.Now()
	f.c.KillNode(victim)
	bounded, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := f.w.H.WaitAcks(bounded, f.partitions, killed, 20); err != nil {
		t.Fatalf("after the kill of node %d: %v", victim, err)
	}
	back := time.Now()
	gap := f.w.H.WorstGap(led, killed, back)
	overall := f.w.H.LongestGap(f.all(), killed, back)
	f.c.RestartNode(victim)
	f.c.WaitHealthy()
	healthy := time.Now()
	bounded, cancel = context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := f.w.H.WaitAcks(bounded, f.partitions, healthy, 20); err != nil {
		t.Fatalf("after the return of node %d: %v", victim, err)
	}
	restart := f.w.H.WorstGap(f.all(), back, time.Now())
	f.gaps, f.overall, f.restarts = append(f.gaps, gap), append(f.overall, overall), append(f.restarts, restart)
	f.lastVictim = victim
	t.Logf("kill %d: node %d, leader of partitions %v: gap %s on the worst of them, %s over all partitions; healthy again %s after its restart, longest gap meanwhile %s",
		len(f.gaps), victim, led, harness.Ms(gap), harness.Ms(overall), healthy.Sub(back).Round(100*time.Millisecond), harness.Ms(restart))
}

// chooseVictim returns a node that leads a partition and was not the last one
// killed, and the partitions it leads.
func (f *failover) chooseVictim() (victim int, led []int32) {
	f.c.T.Helper()
	next := f.lastVictim%len(f.c.Nodes) + 1
	harness.WaitFor(f.c.T, "another node to lead a partition", 60*time.Second, func(ctx context.Context) error {
		leaders, err := harness.PartitionLeaders(ctx, f.c.Node(1), f.topic, f.partitions)
		if err != nil {
			return err
		}
		for i := range len(f.c.Nodes) - 1 {
			victim = (next-1+i)%len(f.c.Nodes) + 1
			if led = harness.LedBy(leaders, victim); len(led) > 0 && victim != f.lastVictim {
				return nil
			}
		}
		return fmt.Errorf("leaders are %v, node %d was killed last", leaders, f.lastVictim)
	})
	return victim, led
}

func (f *failover) all() []int32 {
	var all []int32
	for p := range f.partitions {
		all = append(all, p)
	}
	return all
}

// summary prints every gap and holds median and worst to the bounds.
func (f *failover) summary() {
	t := f.c.T
	t.Helper()
	t.Logf("gaps of the partitions whose leader was killed: %s; median %s, worst %s", list(f.gaps), harness.Ms(harness.Median(f.gaps)), harness.Ms(slices.Max(f.gaps)))
	t.Logf("gaps over all partitions together: %s; median %s, worst %s", list(f.overall), harness.Ms(harness.Median(f.overall)), harness.Ms(slices.Max(f.overall)))
	t.Logf("gaps while the node came back: %s; median %s, worst %s", list(f.restarts), harness.Ms(harness.Median(f.restarts)), harness.Ms(slices.Max(f.restarts)))
	harness.WantMedianPause(t, "producers", f.gaps, medianGap)
	harness.WantPause(t, "producers", slices.Max(f.gaps), worstGap)
}

func list(ds []time.Duration) string {
	var s []string
	for _, d := range ds {
		s = append(s, harness.Ms(d).String())
	}
	return strings.Join(s, " ")
}
