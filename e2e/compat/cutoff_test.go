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

// TestCutOff is make cutoff: clients run while packets around one node are lost, or its machine goes silent. It prints how long
// they pause. CUTOFF_ONLY is a regular expression on "lockstep/CUT", "native/CUT" and "silent/CLUSTER". Only Lockstep's figures
// are judged.
func TestCutOff(t *testing.T) {
	only := regexp.MustCompile(harness.EnvOr("CUTOFF_ONLY", "peers|silent"))
	b := newCutBench(t)
	if b == nil {
		return
	}

	ran := b.runSilent(t, only)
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
	dir, python string // dir has the class Steady
	nodeEnv     []string
}

// newCutBench fetches what the clients need, and runs the test again in a network namespace. It returns nil outside of that.
func newCutBench(t *testing.T) *cutBench {
	dist := harness.Kafka(t)
	python, err := harness.VirtualEnv(t.Context(), "python", "compat/python/requirements.txt")
	if err != nil {
		t.Fatal(err)
	}
	kafkaJS, err := nodeClients(t.Context(), t, "")
	if err != nil {
		t.Fatal(err)
	}
	if !harness.InOwnNetwork(t) {
		return nil
	}

	b := &cutBench{machines: harness.NewMachines(t, routerMachine), dir: harness.RunDir(t), python: python, nodeEnv: kafkaJS[0].env}
	if _, err := harness.RunTool(t.Context(), "javac", "-proc:none", "-d", b.dir, "-cp", dist.Libs+"/*", "compat/java/Steady.java"); err != nil {
		t.Fatal(err)
	}
	return b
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

// newSteady makes the clients' topics, and begins to fill the consumers'.
func (b *cutBench) newSteady(t *testing.T, k *harness.Contestant, topic string, partitions int) *steady {
	s := &steady{t: t, cutBench: b, seeds: k.Seeds, written: topic, read: topic + "-read", partitions: partitions}
	settle(t, k)
	for _, topic := range []string{s.written, s.read} {
		if err := k.Topic(t.Context(), topic, partitions); err != nil {
			t.Fatal(err)
		}
	}

	s.fill(k.Seeds)
	return s
}

func (b *cutBench) run(t *testing.T, k *harness.Contestant, c cut) {
	s := b.newSteady(t, k, k.Name+"-"+c.name, 6)
	s.startEach("default", 3, steadySettings{})
	if !c.reachable() {
		s.startEach("short timeouts", 2, impatient)
	}
	if err := s.awaitBusy(2 * time.Minute); err != nil {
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
			s.startEach("begun in the cut", 2, steadySettings{})
		case <-ctx.Done():
		}
	}
	<-ctx.Done()
	if !c.reachable() {
		_ = s.awaitBusy(2 * time.Minute) // the report names those that are not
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
		all := c.activities()
		for _, role := range []string{"producer", "consumer"} {
			pauses, failed := "", 0
			for _, name := range slices.DeleteFunc(slices.Clone(c.clients), func(name string) bool { return roleOf(name) != role }) {
				pause, back := all[name].pause(from, to)
				mark := " "
				if !back {
					mark = "+"
				}

				pauses, failed = pauses+fmt.Sprintf(" %5.1f%s", pause.Seconds(), mark), failed+all[name].failed
				if judged && reachable {
					harness.WantPause(t, fmt.Sprintf("%s %s (%s)", c.library, role, c.label), pause, backWithin)
				}
				if judged && (!back && (!reachable || pause > backWithin) || all[name].failed > 0) {
					t.Errorf("%s %s (%s) paused for %s, and %d records failed", c.library, name, c.label, harness.Ms(pause), all[name].failed)
				}
			}
			t.Logf("%-10s %ss, %-16s longest pause in s:%-28s failed records: %d", c.library, role, c.label, pauses, failed)
		}
	}
}
