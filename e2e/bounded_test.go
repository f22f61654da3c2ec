//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestBoundedLog produces with one broker stopped throughout: the Raft logs and
// the proxies' memory must stay bounded, on that node, too, and when the broker
// is back it must become complete. E2E_BOUNDED_MIB sets how much is produced.
func TestBoundedLog(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Settings: shortLog})
	mib := harness.EnvInt(t, "E2E_BOUNDED_MIB", 256)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute+time.Duration(mib)*time.Second/4)
	defer cancel()
	const topic, partitions = "bounded", 12
	c.CreateTopic(c.Node(1), topic, partitions)
	stopped := c.Node(3)
	stopped.Broker.Kill9(t)
	watch := watchUse(c, 2*time.Second)
	begin := time.Now()
	ends := fillTopic(t, c.Bootstrap(), topic, partitions, int64(mib)<<20)
	took := time.Since(begin)
	disk, memory := watch.stop()
	for _, line := range watch.lines {
		t.Log(line)
	}
	t.Logf("%d MiB produced in %s with the broker of node %d down (%.1f MiB/s); worst Raft directory %d MiB, worst memory %d MiB",
		mib, took.Round(time.Second), stopped.ID, float64(mib)/took.Seconds(), disk>>20, memory>>20)
	// The limit counts what cannot be cut; between two snapshots, in pages that
	// are free and in segments taken in advance there is more.
	if limit := int64(3*64+3*2*32) << 20; os.Getenv("E2E_LOG_LIMIT") == "" && disk > limit {
		t.Errorf("a Raft directory took %d MiB", disk>>20)
	}
	if memory > 1<<30 {
		t.Errorf("a proxy took %d MiB of memory", memory>>20)
	}
	c.WaitBrokersHold(c.Others(stopped.ID), topic, ends)
	c.RestartBrokerOf(stopped)
	waitComplete(c, ctx, stopped, topic, ends)
	c.WaitHealthy()
	c.Trusted(ctx)
	c.VerifyWithin(5*time.Minute + time.Duration(mib)*time.Second/8)
	if lines := c.LogLines("will copy the missing records"); len(lines) == 0 {
		t.Error("no node gave up log for a copy: more must be produced to reach the limit")
	}
}

// use samples disk and memory of all nodes until it is stopped.
type use struct {
	lines        []string
	disk, memory int64 // the worst of any node
	done         chan struct{}
	ended        chan struct{}
}

func watchUse(c *harness.Cluster, every time.Duration) *use {
	u := &use{done: make(chan struct{}), ended: make(chan struct{})}
	type target struct {
		dir string
		pid int
	}
	var targets []target
	for _, n := range c.Nodes {
		targets = append(targets, target{filepath.Join(n.DataDir(), "raft"), n.Proc.PID})
	}
	go func() {
		defer close(u.ended)
		begin := time.Now()
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		for {
			line := fmt.Sprintf("%4.0f s:", time.Since(begin).Seconds())
			for i, n := range targets {
				disk, memory := diskUse(n.dir), harness.ResidentBytes(n.pid)
				u.disk, u.memory = max(u.disk, disk), max(u.memory, memory)
				line += fmt.Sprintf("  node %d raft %4d MiB, memory %4d MiB", i+1, disk>>20, memory>>20)
			}
			u.lines = append(u.lines, line)
			select {
			case <-u.done:
				return
			case <-ticker.C:
			}
		}
	}()
	return u
}

// stop returns the worst of each; then lines may be read.
func (u *use) stop() (disk, memory int64) {
	close(u.done)
	<-u.ended
	return u.disk, u.memory
}

// diskUse is the length of all files below dir; what vanishes meanwhile counts
// nothing.
func diskUse(dir string) (sum int64) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			if info, err := e.Info(); err == nil {
				sum += info.Size()
			}
		}
		return nil
	})
	return sum
}
