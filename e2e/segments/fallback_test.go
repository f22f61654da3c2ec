//go:build e2e

package segments

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lockstep/e2e/harness"
)

// young is within the reach of fillers.
var young = retained("young", 100_000, plainRecords)

const (
	nobody   = "65534"
	asNobody = "setpriv --reuid " + nobody + " --regid " + nobody + " --clear-groups --pdeathsig keep"
	// untestedRelease does not start if it finds the folder of a topic that it does not have.
	untestedRelease = "3.7.0"
)

// TestObstaclesLeadToProduce refills a broker whose node may write segments, and cannot.
func TestObstaclesLeadToProduce(t *testing.T) {
	// Half of the disk is reserved for root. So it can be full for the node while the broker lives.
	disk := harness.MountDisk(t, 1<<30, "-m", "50")
	s := newPair(t, nil, func(n *harness.Node) { n.Broker.Dir = filepath.Join(disk.Dir, "kafka") }, young)

	n := s.Node(2)
	logDir := n.Broker.DataDir()
	must(t, harness.RunCommand("chmod", "755", s.Dir, filepath.Dir(disk.Dir)))
	must(t, harness.RunCommand("install", n.Bin, filepath.Join(n.Dir, "lockstep")))

	s.run("wrong-log-dirs", func() {
		wrong := s.T.TempDir()
		s.restartUnder(n, "", "broker.log_dirs="+wrong, "broker.trust_after=1s")
		s.refillByProduce(n, "broker.log_dirs")
		must(s.T, os.Remove(wrong)) // only if it is empty
	})
	s.run("read-only", func() {
		s.restartUnder(n, `unshare --mount sh -c 'mount --bind -o ro "$0" "$0" && exec "$@"' `+logDir)
		s.refillByProduce(n, "read-only")
	})
	s.run("permissions", func() {
		s.restartUnder(n, asNobody)
		s.refillByProduce(n, "permission denied")
	})

	must(t, harness.RunCommand("chgrp", nobody, logDir))
	must(t, harness.RunCommand("chmod", "2770", logDir))
	s.run("full-disk", func() {
		s.restartUnder(n, asNobody, "disk.reserve=0")
		s.refillBySegments(n)
		fill(s.T, disk)
		s.refillByProduce(n, "no space")
	})

	s.run("untested-release", func() {
		s.restartUnder(n, "")
		s.refillBySegments(n)

		n.Broker.Dist = harness.KafkaRelease(s.T, untestedRelease)
		s.byProduce(n, "3.9", func() { s.WipeBrokerOf(s.limited(), n) })
	})
}

// TestAnotherBrokerGetsProduce: the embedded broker has no segment files.
func TestAnotherBrokerGetsProduce(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true, Segments: true, Groups: 1, Seed: func(c *harness.Cluster) {
		addr := c.Node(1).Broker.Addr()
		must(t, harness.CreateLocalTopic(t.Context(), addr, "old", 1))
		harness.ProduceAll(t, harness.NewHistory("old"), []string{addr}, "before", 1, 100)
	}})

	c.Node(1).Must(t, "adopt", "old")
	c.WaitBrokersHold(c.Nodes, "old", map[int32]int64{0: 100})
	c.WaitHealthy()
	c.Verify()

	s, n := &site{Cluster: c}, c.Node(2)
	s.awaitReason(n, "Kafka")
	if n.SegmentLoads(t) > 0 || len(n.Broker.StagedFiles()) > 0 {
		t.Error("the node has written segment files")
	}
}

// restartUnder starts the node again behind a command's words, and with more settings.
func (s *site) restartUnder(n *harness.Node, words string, settings ...string) {
	n.StopProxy(s.T)
	owner := "0"
	if words == asNobody {
		owner = nobody
	}
	must(s.T, harness.RunCommand("chown", "-R", owner, n.DataDir()))

	changed := *n
	changed.Bin = filepath.Join(n.Dir, "start")
	changed.Settings = slices.Concat(n.Settings, settings)
	must(s.T, os.WriteFile(changed.Bin, fmt.Appendf(nil, "#!/bin/sh\nexec %s %s/lockstep \"$@\"\n", words, n.Dir), 0o755))
	changed.StartProxy(s.T)

	n.Proc = changed.Proc
	s.await("the node", n.Ready)
}

// fill leaves no room for others than root, until the test ends.
func fill(t *testing.T, disk *harness.Disk) {
	var fs syscall.Statfs_t
	must(t, syscall.Statfs(disk.Dir, &fs))

	file := filepath.Join(disk.Dir, "ballast")
	must(t, harness.RunCommand("fallocate", "--length", fmt.Sprint(int64(fs.Bavail)*fs.Bsize+64*mib), file))
	t.Cleanup(func() { must(t, os.Remove(file)) })
}

// refillBySegments shows that nothing but the obstacle that follows is in the way.
func (s *site) refillBySegments(n *harness.Node) {
	s.repair(func() {
		done := loaded(n, young)
		s.lose(n, young)
		s.await("the load", done)
	})
}

func (s *site) refillByProduce(n *harness.Node, reason string) {
	s.byProduce(n, reason, func() { s.lose(n, young) })
}

// byProduce requires that a fault is repaired by a copy without a load, and that status says why.
func (s *site) byProduce(n *harness.Node, reason string, fault func()) {
	copied := func() float64 { return harness.Metric(s.T, n, "lockstep_copy_received_bytes_total") }
	loads, before := n.LoadsOf(young.Name), copied()

	s.repair(func() {
		fault()
		s.await("a copy", func(context.Context) error {
			if copied() == before {
				return fmt.Errorf("node %d has received nothing", n.ID)
			}
			return nil
		})
		s.awaitReplica(n, young)
		s.awaitReason(n, reason)

		// With a wrong broker.log_dirs the node cannot flush either, so the cluster is not healthy. Nor is it below disk.reserve.
		s.restartUnder(n, "", "disk.reserve=0")
	})

	if n.LoadsOf(young.Name) != loads {
		s.T.Error("the broker has loaded segment files")
	}
}

// awaitReason returns when another node's status has one line that says why the node writes no segment files.
func (s *site) awaitReason(n *harness.Node, part string) {
	s.await("the reason in status", func(ctx context.Context) error {
		status, err := s.Node(1).Status(ctx)
		if err != nil {
			return err
		}
		said := status.Node(n.ID).Segments
		if !said.Enabled || said.Usable || !strings.Contains(said.Reason, part) {
			return fmt.Errorf("it says %+v, and nothing of %q", said, part)
		}

		out, err := s.Node(1).CLI(ctx, "status") // it also fails if the cluster is not healthy
		for line := range strings.Lines(out) {
			if strings.Contains(line, fmt.Sprintf("node %d copies by Produce", n.ID)) && strings.Contains(line, said.Reason) {
				s.T.Log(strings.TrimSpace(line))
				return nil
			}
		}
		return errors.Join(fmt.Errorf("no line has %q:\n%s", said.Reason, out), err)
	})
}
