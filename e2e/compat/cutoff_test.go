//go:build e2e

package compat

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// backWithin is how long a client with default settings may pause while it reaches all nodes.
const backWithin = 15 * time.Second

// cut is a fault of the network around node 1, which leads a third of the partitions and, in
// Lockstep, coordinates the consumer groups. Machine 0 has the clients.
type cut struct {
	name  string
	ways  [][2]int // on which packets are lost
	lasts time.Duration
}

var cuts = []cut{
	{"peers", [][2]int{{1, 2}, {2, 1}, {1, 3}, {3, 1}}, 60 * time.Second},
	{"outgoing", [][2]int{{1, 2}, {1, 3}}, 30 * time.Second},
	{"incoming", [][2]int{{2, 1}, {3, 1}}, 30 * time.Second},
	{"link", [][2]int{{1, 2}, {2, 1}}, 30 * time.Second},
	// At least as long as librdkafka's socket.timeout.ms, and then until all clients are back.
	{"power", [][2]int{{1, 0}, {0, 1}, {1, 2}, {2, 1}, {1, 3}, {3, 1}}, 65 * time.Second},
}

// reachable says that clients still reach node 1.
func (c cut) reachable() bool { return !slices.Contains(c.ways, [2]int{0, 1}) }

// TestCutOff is make cutoff: Java, librdkafka and franz-go clients run while packets around one
// node are lost. It prints how long they pause. CUTOFF_ONLY is a regular expression on
// "lockstep/CUT" and "native/CUT". Only Lockstep's figures are judged.
func TestCutOff(t *testing.T) {
	dist := harness.Kafka(t)
	python, err := virtualEnv(t.Context(), "python", "compat/python/requirements.txt")
	if err != nil {
		t.Fatal(err)
	}
	if !harness.InOwnNetwork(t) {
		return
	}
	b := &cutBench{machines: harness.NewMachines(t, 3), dir: harness.RunDir(t), python: python}
	if _, err := harness.RunTool(t.Context(), "javac", "-proc:none", "-d", b.dir, "-cp", dist.Libs+"/*", "compat/java/Steady.java"); err != nil {
		t.Fatal(err)
	}
	only, ran := regexp.MustCompile(harness.EnvOr("CUTOFF_ONLY", "peers|lockstep/power")), false
	for _, cluster := range []string{"lockstep", "native"} {
		chosen := slices.DeleteFunc(slices.Clone(cuts), func(c cut) bool { return !only.MatchString(cluster + "/" + c.name) })
		if len(chosen) == 0 {
			continue
		}
		ran = true
		t.Run(cluster, func(t *testing.T) {
			k := b.start(t, cluster)
			for _, c := range chosen {
				t.Run(c.name, func(t *testing.T) { b.run(t, k, c) })
			}
		})
	}
	if !ran {
		t.Fatalf("no cut matches %q", only)
	}
}

type cutBench struct {
	machines    harness.Machines
	dir, python string
}

func (b *cutBench) start(t *testing.T, cluster string) *harness.Contestant {
	if cluster == "native" {
		return harness.NativeOn(t, b.machines, cluster, "", nil)
	}
	token := filepath.Join(b.dir, "token")
	if err := os.WriteFile(token, []byte(rand.Text()+rand.Text()), 0o600); err != nil {
		t.Fatal(err)
	}
	c := harness.NewClusterWith(t, harness.ClusterOpts{Groups: 3,
		Settings: func(*harness.Node) []string { return []string{"raft.insecure=true", "admin.token_file=" + token} },
		Prepare:  func(_ *testing.T, n *harness.Node) { n.Broker.Machine = b.machines[n.ID] }})
	return &harness.Contestant{Name: cluster, Seeds: c.Bootstrap(), Cluster: c, Copies: 3}
}

func (b *cutBench) run(t *testing.T, k *harness.Contestant, c cut) {
	s := &steady{t: t, dir: b.dir, python: b.python, seeds: k.Seeds, written: k.Name + "-" + c.name, read: k.Name + "-" + c.name + "-read"}
	settle(t, k)
	for _, topic := range []string{s.written, s.read} {
		if err := k.Topic(t.Context(), topic, steadyPartitions); err != nil {
			t.Fatal(err)
		}
	}
	s.fill()
	s.start("default", 3, false)
	if !c.reachable() {
		s.start("short timeouts", 2, true)
	}
	if err := s.awaitBusy(); err != nil {
		t.Fatalf("before the cut: %v", err)
	}
	settle(t, k)

	if ledByOthers(t.Context(), k.Seeds[2], s.written) == nil {
		t.Fatal("node 1 leads nothing, so the cut would show nothing")
	}
	earlier := len(leaderChanges(k))
	dropPackets(t, b.machines, c.ways...)
	defer endDrops(t, b.machines)
	from := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), c.lasts)
	defer cancel()
	if err := harness.WaitUntil(ctx, 50*time.Millisecond, func(ctx context.Context) error { return ledByOthers(ctx, k.Seeds[2], s.written) }); err == nil {
		t.Logf("node 3 names other leaders for node 1's partitions after %s", time.Since(from).Round(100*time.Millisecond))
	} else if k.Cluster != nil {
		t.Errorf("other leaders: %v", err)
	}
	if c.reachable() {
		select {
		case <-time.After(time.Until(from.Add(10 * time.Second))):
			s.start("begun in the cut", 2, false)
		case <-ctx.Done():
		}
	}
	<-ctx.Done()
	if !c.reachable() {
		_ = s.awaitBusy() // the report names those that are not
	}
	report(t, s, from, time.Now(), k.Cluster != nil, c.reachable())
	for _, line := range leaderChanges(k)[earlier:] {
		t.Log(line)
	}
}

// leaderChanges are those that node 3 of Lockstep has logged.
func leaderChanges(k *harness.Contestant) []string {
	if k.Cluster == nil {
		return nil
	}
	return k.Cluster.Node(3).LogLines("leader changed")
}

// settle waits until the cluster is whole, and each node of Lockstep leads its own Raft group.
func settle(t *testing.T, k *harness.Contestant) {
	if k.Cluster == nil {
		harness.WaitFor(t, "three brokers, at the last of them", harness.HealthyWithin, func(ctx context.Context) error {
			resp, err := harness.RawCall[*kmsg.MetadataResponse](ctx, k.Seeds[2], &kmsg.MetadataRequest{Version: 9})
			if err == nil && len(resp.Brokers) != 3 {
				err = fmt.Errorf("it lists %v", resp.Brokers)
			}
			return err
		})
		(&nativeNodes{t, k}).settled(t.Context())
		return
	}
	k.Cluster.WaitHealthy()
	k.Cluster.BringLeadersHome()
}

// ledByOthers returns an error unless every partition has a leader, and none has node 1.
func ledByOthers(ctx context.Context, addr, topic string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	md, err := harness.Metadata(ctx, addr, topic)
	if err == nil && slices.ContainsFunc(md.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader <= 1 }) {
		err = fmt.Errorf("partitions: %+v", md.Topics[0].Partitions)
	}
	return err
}

// report prints each client's longest pause on any partition. A + marks one that had not ended.
func report(t *testing.T, s *steady, from, to time.Time, judged, reachable bool) {
	for _, c := range s.crowds {
		for _, role := range steadyRoles {
			pauses, failed := "", 0
			for n, a := range c.activities(role) {
				pause, back := a.pause(from, to)
				mark := " "
				if !back {
					mark = "+"
				}
				pauses, failed = pauses+fmt.Sprintf(" %5.1f%s", pause.Seconds(), mark), failed+a.failed
				if judged && (reachable && pause > backWithin || !reachable && !back || a.failed > 0) {
					t.Errorf("%s %s %d (%s) paused for %s, and %d records failed", c.library, role, n, c.label, harness.Ms(pause), a.failed)
				}
			}
			t.Logf("%-10s %ss, %-16s longest pause in s:%-28s failed records: %d", c.library, role, c.label, pauses, failed)
		}
	}
}
