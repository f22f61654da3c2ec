//go:build e2e

package e2e

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// TestGracefulStop stops the proxies by SIGTERM, one after the other, E2E_STOPS
// times, under producers that look for a new leader after 10 ms: leadership is
// handed over first, and nothing is lost, repeated or refused for good. It
// prints how long producing stood still; docs/reference/performance.md has figures.
func TestGracefulStop(t *testing.T) {
	c := harness.SharedCluster(t)
	stops := harness.EnvInt(t, "E2E_STOPS", 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(2+stops)*2*time.Minute)
	defer cancel()
	const topic, partitions = "graceful", 6
	c.CreateTopic(c.Node(1), topic, partitions)
	quick := []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond })}
	w := harness.StartWorkloadWith(t, quick, c.Bootstrap(), topic, partitions, 5*time.Millisecond, "p1")
	if err := w.H.WaitAcks(ctx, partitions, time.Time{}, 50); err != nil {
		t.Fatal(err)
	}
	f := &failover{c: c, w: w, topic: topic, partitions: partitions}
	f.inService(ctx, t)
	var gaps, returns []time.Duration
	for range stops {
		victim, led := f.chooseVictim()
		f.lastVictim = victim
		from := time.Now()
		c.Node(victim).StopProxy(t)
		if err := w.H.WaitAcks(ctx, partitions, time.Now(), 20); err != nil {
			t.Fatalf("after the stop of node %d: %v", victim, err)
		}
		back := time.Now()
		gaps = append(gaps, w.H.WorstGap(led, from, back))
		c.Node(victim).StartProxy(t)
		c.WaitHealthy()
		if err := w.H.WaitAcks(ctx, partitions, time.Now(), 20); err != nil {
			t.Fatalf("after the return of node %d: %v", victim, err)
		}
		returns = append(returns, w.H.WorstGap(f.all(), back, time.Now()))
		t.Logf("stop of node %d, leader of partitions %v: gap %s; while it came back: %s", victim, led, harness.Ms(gaps[len(gaps)-1]), harness.Ms(returns[len(returns)-1]))
	}
	t.Logf("gaps of the partitions whose leader was stopped: %s; median %s, worst %s", list(gaps), harness.Ms(harness.Median(gaps)), harness.Ms(slices.Max(gaps)))
	t.Logf("gaps while it came back: %s; median %s, worst %s", list(returns), harness.Ms(harness.Median(returns)), harness.Ms(slices.Max(returns)))
	harness.WantMedianPause(t, "producers", gaps, worstGap)
	harness.WantPause(t, "producers", slices.Max(gaps), worstGap)
	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := w.StopProducing(flush); err != nil {
		t.Fatalf("wait for the last answers: %v", err)
	}
	if err := w.WaitConsumed(flush); err != nil {
		t.Errorf("consumer did not reach the last acknowledged record: %v", err)
	}
	c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
	w.H.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
	c.Verify()
}

// inService returns when every partition has taken records for some seconds, and
// prints the longest gap: brokers and proxies that have just started stand still
// by themselves, and what is measured are planned stops of a cluster in service.
func (f *failover) inService(ctx context.Context, t *testing.T) {
	t.Helper()
	begun := time.Now()
	if err := f.w.H.WaitAcks(ctx, f.partitions, begun, 1000); err != nil {
		t.Fatal(err)
	}
	t.Logf("in service for %s: longest gap %s", harness.Ms(time.Since(begun)), harness.Ms(f.w.H.WorstGap(f.all(), begun, time.Now())))
}
