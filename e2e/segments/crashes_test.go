//go:build e2e

package segments

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

func withFailpoints(n *harness.Node) {
	n.Env = []string{harness.FailpointVariable + "=" + n.FailpointFile()}
}

// points asks the binary for the points of a load, and adds those that it shares with every new topic.
func (s *site) points() (points []string) {
	out, err := harness.RunTool(s.limited(), s.Node(2).Bin, "failpoints")
	must(s.T, err)

	var places []struct{ Point, When string }
	must(s.T, json.Unmarshal([]byte(out), &places))
	for _, p := range places {
		if p.When == "loading" {
			points = append(points, p.Point)
		}
	}
	if len(points) == 0 {
		s.T.Fatal("the binary has no failpoint in a load")
	}
	return append(points, "topic-create-after@segments-sealed", "topic-bind-after@segments-sealed")
}

// freezeAt starts a refill of the topic, and stops the node with SIGSTOP when that passes a point for the nth time.
func (s *site) freezeAt(n *harness.Node, t topic, point string, nth int) {
	n.ArmFailpoint(s.T, point, nth, "pause 2s")
	s.lose(n, t)

	must(s.T, harness.WaitUntil(s.limited(), 10*time.Millisecond, func(context.Context) error {
		if n.FailpointHit() == "" {
			return errors.New("the node has not passed " + point)
		}
		return nil
	}))
	must(s.T, n.Proc.Signal(syscall.SIGSTOP))
}

// crashAt interrupts a refill at each point, of the site's topics in turn. crash leaves both processes running.
func (s *site) crashAt(points []string, crash func(*harness.Node)) {
	n := s.Node(2)
	for i, point := range points {
		name, _, _ := strings.Cut(point, "@")
		t := s.topics[i%len(s.topics)]

		s.run(name, func() {
			s.repair(func() {
				s.freezeAt(n, t, point, 1)
				crash(n)
				s.awaitReplica(n, t)
			})
		})
	}
}

// TestKillsDuringALoad kills the node, the broker or both between all steps. Each time the broker
// starts, the copy ends with the right records, and nothing is left over.
func TestKillsDuringALoad(t *testing.T) {
	s := newPair(t, &harness.Sabotaged, withFailpoints, payments, balances)
	points := s.points()

	s.run("node", func() {
		s.crashAt(points, func(n *harness.Node) {
			must(s.T, n.Proc.Kill9())
			n.StartProxy(s.T)
		})
	})
	s.run("both", func() {
		s.crashAt(points, func(n *harness.Node) {
			s.KillNode(n.ID)
			n.Broker.Restart(s.T)
			n.StartProxy(s.T)
		})
	})
	s.run("broker", func() {
		s.crashAt(points, func(n *harness.Node) {
			n.Broker.Kill9(s.T)
			must(s.T, n.Proc.Signal(syscall.SIGCONT))
			n.Broker.Restart(s.T)
		})
	})

	// The broker is back before the node's next step, and has set the folders aside.
	s.run("unnoticed", func() {
		s.crashAt([]string{"segments-assembled", "segments-folder-placed", "segments-placed"}, func(n *harness.Node) {
			n.Broker.Kill9(s.T)
			n.Broker.Restart(s.T)
			must(s.T, n.Proc.Signal(syscall.SIGCONT))
		})
	})
}

// TestPowerCutDuringALoad takes from one machine, at each step, all that was not synced.
func TestPowerCutDuringALoad(t *testing.T) {
	disk := harness.MountDisk(t, 2<<30)
	s := newPair(t, &harness.Sabotaged, func(n *harness.Node) {
		// The node's log and the failpoint's file stay where no cut reaches them.
		n.Broker.Dir = filepath.Join(disk.Dir, "kafka")
		data := filepath.Join(disk.Dir, "node")
		must(t, errors.Join(os.Mkdir(data, 0o700), os.Mkdir(n.Dir, 0o755), os.Symlink(data, n.DataDir())))
		withFailpoints(n)
	}, balances, payments)

	// The installation is older than the last write-back.
	must(t, harness.RunCommand("sync", "--file-system", disk.Dir))

	s.crashAt(s.points(), func(n *harness.Node) {
		must(s.T, disk.CutPower())
		s.KillNode(n.ID)
		must(s.T, disk.Remount())

		n.Broker.Restart(s.T)
		n.StartProxy(s.T)
	})
}

// TestStagedCopyContinues kills a machine late in a copy, which must not begin again.
func TestStagedCopyContinues(t *testing.T) {
	const mebibytes = 256
	s := newPair(t, &harness.Sabotaged, withFailpoints, plain)
	n, bulk := s.Node(2), bulkOf(mebibytes)
	bulk.Config = []string{"segment.bytes", "16777216"}

	done := loaded(n, bulk)
	s.Node(1).Broker.Seed(t, bulk.OldTopic)
	s.Node(1).Must(t, "adopt", bulk.Name)
	s.watchCopy(n, done)
	s.WaitHealthy()

	s.repair(func() {
		done = loaded(n, bulk)
		s.freezeAt(n, bulk, "segments-appended", int(bulk.Partitions)*bulk.Batches*7/8)
		s.KillNode(n.ID)
		n.Broker.Restart(t)
		n.StartProxy(t)
		s.await("the load", done)
	})

	copied := harness.Metric(t, n, "lockstep_copy_received_bytes_total") / mib
	t.Logf("after the restart the node copied %.0f of %d MiB", copied, mebibytes)
	if copied == 0 || copied > mebibytes/2 {
		t.Error("the copy has not continued where it was")
	}
}
