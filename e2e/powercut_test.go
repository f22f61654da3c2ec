//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// TestPowerCut keeps all three nodes, brokers and proxies, on one file system
// of their own and shuts that down under load without writing back what is
// dirty: what a power cut of all machines at once leaves. Everything that was
// acknowledged must be on every broker afterwards, although the brokers
// themselves lose what they had not synced. No record comes again whose accept was confirmed.
//
// A cut that follows a flush costs the brokers nothing. So the first cut comes while the nodes'
// flushes are held, and must cost them records. Later cuts come at any moment, also during a flush.
func TestPowerCut(t *testing.T) {
	for name, settings := range map[string]func(*harness.Node) []string{
		"syncfs": flushedLog,
		// Without broker.log_dirs, age decides until the node has found the broker's directories itself.
		"age": func(*harness.Node) []string {
			return []string{"broker.trust_after=60s", "raft.snapshot_bytes=256KiB", "raft.log_retain_bytes=0"}
		},
	} {
		t.Run(name, func(t *testing.T) { powerCut(t, harness.ClusterOpts{Settings: settings}) })
	}
}

// TestWitnessPowerCut is that with two brokers and a witness. In the second case node 2 is away
// before the cut, and node 1 does not come back from it: the witness alone has what was
// acknowledged last.
func TestWitnessPowerCut(t *testing.T) {
	opts := harness.ClusterOpts{Settings: flushedLog, Witness: true}
	t.Run("all come back", func(t *testing.T) { powerCut(t, opts) })
	t.Run("on the witness alone", func(t *testing.T) { powerCutWithLoss(t, opts) })
}

// flushedLog has the log cut often, and only flushing makes that safe.
func flushedLog(n *harness.Node) []string {
	return n.Flushing("raft.snapshot_bytes=256KiB", "raft.log_retain_bytes=0", "raft.log_limit_bytes=64MiB")
}

func powerCutWithLoss(t *testing.T, opts harness.ClusterOpts) {
	d := harness.MountDisk(t, 3<<30)
	opts.Dir = d.Dir
	r := newWitnessRun(t, opts)
	r.begin(t, "power")
	r.c.TakeAway(r.b)
	// All that node 2 has is older than the last write-back.
	if err := harness.RunCommand("sync", "--file-system", d.Dir); err != nil {
		t.Fatal(err)
	}
	r.outrun(r.a)
	if err := d.CutPower(); err != nil {
		t.Fatal(err)
	}
	r.c.KillNode(r.a.ID)
	r.c.KillNode(r.w.ID)
	if err := d.Remount(); err != nil {
		t.Fatal(err)
	}
	r.c.Lose(r.a)
	r.c.RestartNode(r.w.ID)
	r.filledByWitness()
	r.replace(r.a)
	r.end()
}

func powerCut(t *testing.T, opts harness.ClusterOpts) {
	d := harness.MountDisk(t, 3<<30)
	opts.Dir, opts.Program = d.Dir, &harness.Sabotaged
	opts.Prepare = func(_ *testing.T, n *harness.Node) {
		n.Env = append(n.Env, harness.FailpointVariable+"="+n.FailpointFile())
	}
	c := harness.NewClusterWith(t, opts)
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	const topic, partitions = "power", 6
	c.CreateTopic(c.Node(1), topic, partitions)
	// The installation and the topic are older than the last write-back.
	if err := harness.RunCommand("sync", "--file-system", d.Dir); err != nil {
		t.Fatal(err)
	}
	w := harness.StartWorkload(t, c.Bootstrap(), topic, partitions, 5*time.Millisecond, "p1", "p2")
	drain := sharesBeside(t, c, topic)
	for round := range harness.EnvInt(t, "E2E_POWER_CUTS", 2) {
		awaitAcks(ctx, t, w.H, partitions, 800)
		held := round == 0
		if held {
			holdFlushes(c)
			awaitAcks(ctx, t, w.H, partitions, 100)
		}
		before := endOffsets(c, topic, partitions)
		w.BrokenDisks.Store(true)
		cutAllMachines(c, d)
		ends := w.H.Ends()
		for _, n := range c.Serving() {
			c.RestartBrokerOf(n)
		}
		lost := lostOffsets(c, topic, before)
		for _, n := range c.Nodes {
			n.StartProxy(t)
		}
		c.WaitHealthy()
		w.BrokenDisks.Store(false)
		c.WaitBrokersHold(c.Serving(), topic, ends)
		c.Trusted(ctx)
		t.Logf("power cut %d: the brokers had lost %d offsets that they had acknowledged; shorter or replayed: %d lines",
			round+1, lost, len(c.LogLines("appending the lost batches again")))
		if held && lost == 0 {
			t.Errorf("power cut %d cost the brokers nothing: it proves nothing", round+1)
		}
	}
	flush, cancelFlush := context.WithTimeout(ctx, time.Minute)
	defer cancelFlush()
	if err := w.StopProducing(flush); err != nil {
		t.Errorf("wait for the last answers: %v", err)
	}
	c.WaitBrokersHold(c.Serving(), topic, w.H.Ends())
	w.H.Check(c.ReadBrokers(c.Serving(), topic, partitions), partitions).Report(t)
	c.Verify()
	drain(ctx)
	_, acked := w.H.Counts()
	t.Logf("%d records acknowledged", acked)
}

// awaitAcks returns when every partition has n more acknowledged records.
func awaitAcks(ctx context.Context, t *testing.T, h *harness.History, partitions int32, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, harness.SettleWithin)
	defer cancel()
	if err := h.WaitAcks(ctx, partitions, time.Now(), n); err != nil {
		t.Fatal(err)
	}
}

// holdFlushes returns when every node is paused just before its next flush, where it stays until it is killed. All
// nodes must be paused, because the brokers share a file system, and one node's syncfs covers all of them.
func holdFlushes(c *harness.Cluster) {
	c.T.Helper()
	for _, n := range c.Serving() {
		n.ArmFailpoint(c.T, "flush-before", 1, "pause 1h")
	}
	harness.WaitFor(c.T, "every node's next flush", harness.HealthyWithin, func(context.Context) error {
		for _, n := range c.Serving() {
			if n.FailpointHit() == "" {
				return fmt.Errorf("node %d has not begun a flush", n.ID)
			}
		}
		return nil
	})
}

// cutAllMachines cuts the power, and leaves the disk mounted again and all processes stopped.
func cutAllMachines(c *harness.Cluster, d *harness.Disk) {
	c.T.Helper()
	if err := d.CutPower(); err != nil {
		c.T.Fatal(err)
	}
	for _, n := range c.Nodes { // what still runs has no disk any more
		c.KillNode(n.ID)
	}
	if err := d.Remount(); err != nil {
		c.T.Fatal(err)
	}
	for _, n := range c.Nodes {
		_ = os.Remove(n.FailpointFile()) // it exists only if the cut has undone its removal
	}
}

// endOffsets asks each broker directly.
func endOffsets(c *harness.Cluster, topic string, partitions int32) map[int]map[int32]int64 {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 30*time.Second)
	defer cancel()
	out := map[int]map[int32]int64{}
	for _, n := range c.Serving() {
		out[n.ID] = map[int32]int64{}
		for p := range partitions {
			end, err := harness.EndOffset(ctx, n.Broker.Addr(), topic, p)
			if err != nil {
				c.T.Fatal(err)
			}
			out[n.ID][p] = end
		}
	}
	return out
}

// lostOffsets returns by how much the brokers' logs are shorter than they were.
func lostOffsets(c *harness.Cluster, topic string, before map[int]map[int32]int64) (lost int64) {
	c.T.Helper()
	for _, n := range c.Serving() {
		harness.WaitFor(c.T, "the broker's end offsets", harness.HealthyWithin, func(ctx context.Context) error {
			sum := int64(0)
			for p, was := range before[n.ID] {
				end, err := harness.EndOffset(ctx, n.Broker.Addr(), topic, p)
				if err != nil {
					return err
				}
				sum += max(0, was-end)
			}
			lost += sum
			return nil
		})
	}
	return lost
}

// sharesBeside runs a share group with a checker of its own. The test calls finish when its producers have stopped.
func sharesBeside(t *testing.T, c *harness.Cluster, topics ...string) (finish func(context.Context)) {
	t.Helper()
	checker := check.New(check.Need{})
	g := shares.New(t, c, check.NewLog(io.Discard, checker), topics...)
	g.Run()
	return func(ctx context.Context) {
		t.Helper()
		err := g.Finish(ctx)
		r := checker.Finish()
		t.Logf("the share group: %s", r.Counts.Queues)
		if err != nil || r.Verdict() == check.Failed || r.Counts.Queues.Accepted == 0 {
			t.Errorf("the share group: %v\n%s", err, r.String())
		}
	}
}
