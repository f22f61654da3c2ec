//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestHungDisk freezes the file system of one node's data_dir, so that its writes block in the kernel.
// The node must go on running, give up after raft.store_timeout, and be replaced.
func TestHungDisk(t *testing.T) {
	d := harness.MountDisk(t, 1<<30)
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true, Prepare: func(t *testing.T, n *harness.Node) {
		n.Settings = append(n.Settings, "raft.store_timeout=5s")
		if n.ID == 1 {
			data := filepath.Join(d.Dir, "data")
			for _, err := range []error{os.MkdirAll(n.Dir, 0o755), os.Mkdir(data, 0o700), os.Symlink(data, n.DataDir())} {
				if err != nil {
					t.Fatal(err)
				}
			}
		}
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	const topic, partitions = "hung", 6
	c.CreateTopic(c.Node(1), topic, partitions)
	w := harness.StartWorkload(t, c.Bootstrap(), topic, partitions, 5*time.Millisecond, "p1")
	if err := w.H.WaitAcks(ctx, partitions, time.Now(), 50); err != nil {
		t.Fatal(err)
	}
	if err := harness.RunCommand("fsfreeze", "--freeze", d.Dir); err != nil {
		t.Fatal(err)
	}
	thaw := func() { _ = harness.RunCommand("fsfreeze", "--unfreeze", d.Dir) } // it fails the second time
	defer thaw()
	hung := c.Node(1)
	harness.WaitFor(t, "the node to name the cause", time.Minute, func(ctx context.Context) error {
		if len(hung.LogLines("the disk hangs")) > 0 {
			return nil
		}
		for range 50 { // garbage, so that the collector must stop every thread meanwhile
			_, _ = hung.Status(ctx)
		}
		return fmt.Errorf("node %d says nothing", hung.ID)
	})
	if err := w.H.WaitAcks(ctx, partitions, time.Now(), 50); err != nil {
		t.Fatalf("while the disk hangs: %v", err)
	}
	thaw()
	<-hung.Proc.Done
	hung.StartProxy(t)
	c.WaitHealthy()
	if err := w.StopProducing(ctx); err != nil {
		t.Fatalf("wait for the last answers: %v", err)
	}
	c.WaitBrokersHold(c.Nodes, topic, w.H.Ends())
	w.H.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
}
