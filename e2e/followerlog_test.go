//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestFollowersLogStaysBounded offers records as fast as they are taken. Node 2's broker is first
// slow, and the majority does not need the node; then it is down while node 3 is away.
func TestFollowersLogStaysBounded(t *testing.T) {
	const limit, inFlight = 16 << 20, 8 * 512 << 10 // raft.max_inflight_entries of two batches each
	var brakes []*atomic.Bool
	c := harness.NewClusterWith(t, harness.ClusterOpts{Groups: 1,
		Settings: func(n *harness.Node) []string {
			return append(shortLog(n), fmt.Sprint("raft.log_limit_bytes=", limit), "raft.batch_bytes=256KiB")
		},
		Via: func(b *harness.Broker) string {
			brakes = append(brakes, new(atomic.Bool))
			return startBrake(t, b.Addr(), brakes[len(brakes)-1])
		}})
	sick := c.Node(2)
	held := func() int64 { return int64(harness.Metric(t, sick, "lockstep_raft_log_held_bytes")) }
	load := startForeground(t, c, "load", 2)
	takes := func(what string, bytes int64) {
		t.Helper()
		from := load.acked.Load()
		harness.WaitFor(t, what, 2*time.Minute, func(context.Context) error {
			if n := load.acked.Load() - from; n < bytes {
				return fmt.Errorf("%d bytes are acknowledged", n)
			}
			return nil
		})
	}
	takes("the first records", 1<<20)

	brakes[1].Store(true)
	harness.WaitFor(t, "the slow follower gives up entries", 2*time.Minute, func(context.Context) error {
		if len(sick.LogLines("will copy the missing records")) == 0 {
			return fmt.Errorf("it holds %d MiB", held()>>20)
		}
		return nil
	})
	takes("records beside a slow follower", 8*limit)
	t.Logf("with a slow broker node 2 holds %d MiB, after %d MiB", held()>>20, load.acked.Load()>>20)
	load.stop()
	brakes[1].Store(false)
	c.WaitHealthy()
	c.Trusted(t.Context())

	c.Node(3).StopProxy(t)
	sick.Broker.Kill9(t)
	load = startForeground(t, c, "more", 2)
	harness.WaitFor(t, "status names the follower", 2*time.Minute, func(ctx context.Context) error {
		s, err := c.Node(1).Status(ctx)
		if err == nil && !strings.Contains(strings.Join(s.Problems(), "\n"), "node 2 slows producers") {
			err = errors.New(strings.Join(s.Problems(), "; "))
		}
		return err
	})
	rate := load.rate(t.Context(), 5*time.Second)
	t.Logf("node 2 holds %.1f MiB at a limit of %d; producers write %.1f MiB/s", float64(held())/(1<<20), limit>>20, rate)
	if n := held(); n > limit+inFlight {
		t.Errorf("node 2 holds %d bytes at a limit of %d", n, limit)
	}
	c.Node(3).StartProxy(t)
	takes("records after the return of node 3", 4*limit)
	load.stop()
	c.RestartBrokerOf(sick)
	c.WaitHealthy()
	c.Trusted(t.Context())
	c.VerifyWithin(3 * time.Minute)
}
