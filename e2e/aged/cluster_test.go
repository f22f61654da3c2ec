//go:build e2e

package aged

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"lockstep/e2e/aged/testbuild"
	"lockstep/e2e/harness"
)

// cluster is three nodes of the test build. Node 3 is the one that fails.
type cluster struct {
	harness.Cluster
	embedded bool
	segments bool           // new replicas are written as segment files, so topics can begin at firstOffset
	probes   map[int]string // by node id
	patience time.Duration  // ends a wait for what never happens
}

var nodeSettings = []string{
	"topics.retention_check_interval=1s",
	"broker.trust_after=1s",
	"recovery.scrub_bytes_per_second=256KiB", // a quarter of the load
}

// kafkaSettings stand in for the test build, which cannot scale a broker's time.
var kafkaSettings = []string{
	"log.initial.task.delay.ms=1000", "log.retention.check.interval.ms=1000", "log.segment.delete.delay.ms=1000",
	"log.index.size.max.bytes=1048576",
}

func newCluster(t *testing.T, opts harness.ClusterOpts, settings ...string) *cluster {
	t.Helper()
	c := &cluster{
		embedded: opts.Embedded,
		segments: opts.Segments,
		probes:   map[int]string{},
		patience: time.Duration(harness.EnvInt(t, "AGED_PATIENCE", 180)) * time.Second,
	}

	prepare := opts.Prepare
	opts.Prepare = func(t *testing.T, n *harness.Node) {
		c.probes[n.ID] = harness.Loopback(harness.FreePort(t))
		n.Env = []string{testbuild.ProbeVariable + "=" + c.probes[n.ID]}
		n.Settings = slices.Concat(nodeSettings, settings)
		n.Broker.Settings = slices.Clone(kafkaSettings)
		if prepare != nil {
			prepare(t, n)
		}
	}

	c.Cluster = *harness.NewClusterWith(t, opts)
	return c
}

// run runs a subtest on this cluster. If that gives up, the cluster is in no state for another, and the parent ends too.
func (c *cluster) run(name string, f func(*cluster)) {
	gaveUp := false
	c.T.Run(name, func(t *testing.T) {
		sub := *c
		sub.T = t

		gaveUp = true
		f(&sub)
		gaveUp = false
	})
	if gaveUp {
		c.T.Fatalf("what follows %s has not run", name)
	}
}

func (c *cluster) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

// retry calls attempt until it succeeds. Any goroutine.
func (c *cluster) retry(attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(c.T.Context(), c.patience)
	defer cancel()
	return harness.WaitUntil(ctx, 250*time.Millisecond, attempt)
}

func (c *cluster) await(what string, probe func(context.Context) error) {
	c.T.Helper()
	if err := c.retry(probe); err != nil {
		c.T.Fatalf("wait for %s: %v", what, err)
	}
}

// startNode returns when the node serves its metrics.
func (c *cluster) startNode(n *harness.Node) {
	c.T.Helper()
	n.StartProxy(c.T)
	c.metric(n, "lockstep_raft_last_index")
}

// healed returns an error unless the node's broker has reached the offsets, and the next node may be restarted.
func healed(ctx context.Context, n *harness.Node, t topic, ends []int64) error {
	status, err := n.Status(ctx)
	if err != nil {
		return err
	}
	if !status.Healthy {
		return fmt.Errorf("the cluster is not healthy: %.1000s", fmt.Sprint(status.Problems()))
	}

	has, err := brokerEnds(ctx, n, t)
	if err != nil {
		return err
	}
	for p, end := range ends {
		if has[p] < end {
			return fmt.Errorf("%s/%d ends at %d on broker %d, not at %d", t.name, p, has[p], n.ID, end)
		}
	}

	_, err = get(ctx, n.AdminURL()+"/readyz?strict=true")
	return err
}

// awaitReplicas returns when every broker has what was acknowledged.
func (c *cluster) awaitReplicas(t topic) {
	c.T.Helper()
	ends := c.ends(t)
	for _, n := range c.Nodes {
		c.await("the replicas of "+t.name, func(ctx context.Context) error { return healed(ctx, n, t, ends) })
	}
}

// verify runs lockstep verify, and lets the test continue if that fails. Any goroutine.
func (c *cluster) verify(flags ...string) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), c.patience)
	defer cancel()

	_, err := c.Node(1).CLI(ctx, append([]string{"verify", "--wait", c.patience.String()}, flags...)...)
	if err != nil {
		c.T.Error(err)
	}
}
