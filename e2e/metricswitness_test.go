//go:build e2e

package e2e

import (
	"context"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// What only a cluster with a witness has.
var (
	witnessMetrics = []string{"lockstep_one_copy", "lockstep_log_wait_percent", "lockstep_log_wait_seconds_left"}
	witnessAlerts  = []string{"LockstepLogLimitNear", "LockstepOneCopy"}
)

// TestMetricsWithAWitness is the rest of TestMetrics. No alert takes the witness for a node whose
// broker is down.
func TestMetricsWithAWitness(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Witness: true, Embedded: true, Groups: 3, Settings: func(n *harness.Node) []string {
		return n.Flushing("raft.snapshot_bytes=2MiB", "raft.log_retain_bytes=4MiB", "raft.log_limit_bytes=16MiB")
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	s := &situations{t: t, ctx: ctx, c: c, seen: watchMetrics(t, c), prom: startPrometheus(t, c)}
	c.CreateTopic(c.Node(1), watched, watchedPartitions)
	s.w = harness.StartWorkload(t, c.Bootstrap(), watched, watchedPartitions, 50*time.Millisecond, "p1")
	begin := time.Now()
	s.take(200)
	s.prom.quiet(time.Since(begin) - 6*scraped)

	near, one := alert{name: "LockstepLogLimitNear"}, alert{name: "LockstepOneCopy"}
	c.TakeAway(c.Node(2))
	load := startForeground(t, c, "load", 3)
	s.prom.waitFiring(time.Minute, near)
	if _, err := c.Node(3).CLI(ctx, "members", "excuse", "2"); err != nil {
		t.Fatal(err)
	}
	load.stop()
	s.prom.waitFiring(time.Minute, one)
	s.prom.waitGone(time.Minute, near)
	c.RestartNode(2)
	c.WaitHealthy()
	s.prom.waitSilent(90 * time.Second)

	if err := s.w.StopProducing(ctx); err != nil {
		t.Errorf("wait for the last answers: %v", err)
	}
	s.seen.stop()
	for _, name := range witnessMetrics {
		if err := s.seen.moved(name); err != nil {
			t.Error(err)
		}
	}
	for _, name := range witnessAlerts {
		if !s.prom.fired[name] {
			t.Errorf("nothing here provokes %s", name)
		}
	}
}
