//go:build e2e

package bench

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/links"
	"lockstep/internal/testkit/testcert"
)

// side is a contestant of TestBench. Its Name is its letter.
type side struct {
	*harness.Contestant
	frozen   bool
	variant  report.Variant // how it runs now
	verified map[report.Load]bool
	backlogs map[report.Load]*topicLog // what consumers read
	net      *links.Network            // for the rows with a distance
	perfRate float64                   // records a second of the last producer-perf-test
}

// promptDeletion makes a broker remove a topic's files at once. By default it does so a
// minute later, in another side's turn.
var promptDeletion = []string{"log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=100"}

// nativeSettings restore Kafka's default heartbeat interval and replication of internal topics.
var nativeSettings = []string{"broker.heartbeat.interval.ms=2000",
	"share.coordinator.state.topic.replication.factor=3", "share.coordinator.state.topic.min.isr=2", "share.coordinator.state.topic.num.partitions=6",
	"transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2", "transaction.state.log.num.partitions=6"}

// wake gives a side its turn, and starts it if this is its first. The nodes of the others are
// stopped meanwhile, since their heartbeats would take CPU from it. Idle brokers stay: both
// clusters have three, and a stopped one would lose its session. Two builds that are compared alone
// do not stop each other: the elections afterwards would take longer than their short samples.
func (b *bench) wake(key string) *side {
	for other, s := range b.sides {
		if other != key && !b.twoBuilds() && s.Cluster != nil && !s.frozen {
			b.must(signalAll(s.proxies(), syscall.SIGSTOP))
			s.frozen = true
		}
	}
	s := b.sides[key]
	if s == nil {
		s = b.addSide(key, b.start(key))
	}
	if s.frozen {
		b.must(signalAll(s.proxies(), syscall.SIGCONT))
		s.frozen = false
		// They find their leases expired, and elect. Until then their status is the old one.
		harness.Pause(b.t.Context(), time.Second)
		s.Cluster.WaitHealthy()
	}
	return s
}

func (b *bench) addSide(key string, c *harness.Contestant) *side {
	s := &side{Contestant: c, verified: map[report.Load]bool{}, backlogs: map[report.Load]*topicLog{}}
	s.Name, s.What = key, report.Names[key]
	b.sides[key] = s
	return s
}

func (b *bench) start(key string) *harness.Contestant {
	t := b.t
	switch key {
	case report.Lockstep:
		return lockstep(t, key, &harness.Built, b.jvm()...)
	case report.Older:
		return lockstep(t, key, harness.OlderBinary(t, b.run.Older), b.jvm()...)
	case report.Plain:
		broker := harness.NewBenchBroker(t, filepath.Join(harness.RunDir(t), key), 1)
		broker.Settings = promptDeletion
		harness.StartBrokers(t, broker)
		return &harness.Contestant{Seeds: []string{broker.Addr()}, Natives: []*harness.Broker{broker}, Copies: 1}
	}
	// Flushing is a setting of the topic, so one native cluster is both sides.
	var k harness.Contestant
	if twin := cmp.Or(b.sides[report.Native], b.sides[report.Flushed]); twin != nil {
		k = *twin.Contestant
	} else {
		k = *harness.NativeOf(t, key, "", nil, func(broker *harness.Broker) {
			b.peerPorts[broker.NodeID] = harness.FreePort(t)
			b.namePeers(broker, b.peerPorts[broker.NodeID])
			broker.Settings = slices.Concat(broker.Settings, nativeSettings, promptDeletion)
		})
	}
	k.Config = nil
	if key == report.Flushed {
		k.Config = map[string]string{"flush.messages": "1"}
	}
	return &k
}

// twoBuilds reports whether no other side takes part.
func (b *bench) twoBuilds() bool {
	return b.run.Older != "" && strings.Trim(b.only, report.Lockstep+report.Older) == ""
}

// jvm leaves the optimizing compiler out where only builds are compared. It works for many minutes, in
// bursts that are larger than their difference.
func (b *bench) jvm() []string {
	if b.twoBuilds() {
		return []string{"-XX:TieredStopAtLevel=1"}
	}
	return nil
}

// lockstep is a cluster of a build, with brokers of its own.
func lockstep(t *testing.T, name string, build *harness.Program, jvm ...string) *harness.Contestant {
	t.Helper()
	c := harness.NewClusterWith(t, harness.ClusterOpts{Program: build, Dir: filepath.Join(harness.RunDir(t), name),
		Prepare: func(t *testing.T, n *harness.Node) { prepareNode(t, n, jvm...) }})
	return &harness.Contestant{Name: name, Seeds: c.Bootstrap(), Cluster: c, Copies: 3}
}

// prepareNode gives a node and its broker the settings of the benchmark.
func prepareNode(t *testing.T, n *harness.Node, jvm ...string) {
	n.Broker.Tuning = slices.Concat(harness.BenchJVM, jvm)
	n.Broker.Settings = slices.Concat(n.Broker.Settings, promptDeletion)
	// Each turn and each fault is followed by a wait for the leaders to spread.
	n.Settings = append(n.Settings, "raft.leader_rebalance_delay=2s")
	if os.Getenv("E2E_BROKER") == "" {
		n.Settings = n.Flushing(n.Settings...) // also for a build without segment files, which would else flush less often
		n.AllowSegments(t)
	}
}

// secure restarts a side's nodes with TLS between them, as lockstep init sets it up, until undo is called.
func (b *bench) secure(s *side) (undo func()) {
	ca := testcert.NewCA(b.t, "bench")
	return b.restartWith(s, func(n *harness.Node) []string { return harness.RaftTLS(n.CertificateOf(b.t, ca), ca.CertFile) })
}

// restartWith restarts a side's nodes with more settings, and undo without them.
func (b *bench) restartWith(s *side, more func(*harness.Node) []string) (undo func()) {
	plain := map[*harness.Node][]string{}
	b.restartNodes(s, func(n *harness.Node) {
		plain[n] = n.Settings
		n.Settings = slices.Concat(n.Settings, more(n))
	})
	return func() {
		if !b.t.Failed() {
			b.restartNodes(s, func(n *harness.Node) { n.Settings = plain[n] })
		}
	}
}

// restartNodes changes each node while all are down. The brokers stay warm. The nodes are killed, because a planned
// stop would wait to hand over its leaderships.
func (b *bench) restartNodes(s *side, change func(*harness.Node)) {
	b.wake(s.Name)
	for _, n := range s.nodes() {
		b.must(n.Proc.Kill9())
	}
	for _, n := range s.nodes() {
		change(n)
	}
	for _, n := range s.nodes() {
		n.StartProxy(b.t)
	}
	s.Cluster.WaitHealthy()
}

func (s *side) nodes() []*harness.Node {
	if s.Cluster == nil {
		return nil
	}
	return s.Cluster.Nodes
}

// brokers are in the order of the ids that clients see, from 1.
func (s *side) brokers() []*harness.Broker {
	all := slices.Clone(s.Natives)
	for _, n := range s.nodes() {
		all = append(all, n.Broker)
	}
	return all
}

// proxies are the processes of now: a restart makes a new one.
func (s *side) proxies() (ps []*harness.Process) {
	for _, n := range s.nodes() {
		ps = append(ps, n.Proc)
	}
	return ps
}

func (s *side) jvms() (ps []*harness.Process) {
	for _, b := range s.brokers() {
		ps = append(ps, b.Proc)
	}
	return ps
}

// machine returns the processes that would run on the machine which clients know by id.
func (s *side) machine(id int) []*harness.Process {
	ps := []*harness.Process{s.brokers()[id-1].Proc}
	if s.Cluster != nil {
		ps = append(ps, s.Cluster.Node(id).Proc)
	}
	return ps
}

func signalAll(ps []*harness.Process, sig syscall.Signal) (err error) {
	for _, p := range ps {
		err = errors.Join(err, p.Signal(sig))
	}
	return err
}

// servers are the processes of all sides, each once.
func (b *bench) servers() []*harness.Process {
	all := map[*harness.Process]bool{}
	for _, s := range b.sides {
		for _, p := range append(s.jvms(), s.proxies()...) {
			all[p] = true
		}
	}
	return slices.Collect(maps.Keys(all))
}

// spread gives each node its Raft groups. One that the rows keep failing would get them back only after minutes.
func (b *bench) spread(s *side) {
	if s.Cluster != nil {
		s.Cluster.BringLeadersHome()
	}
}

// quiet writes back dirty pages, and waits for a moment in which no server has anything left
// to do. What they use after its patience is over shows in the sample.
func (b *bench) quiet(ctx context.Context) {
	const moment, idleCores, patience = 100 * time.Millisecond, 0.4, 3 * time.Second
	syscall.Sync()
	servers := b.servers()
	for begin := time.Now(); time.Since(begin) < patience; {
		before := cpuOf(servers)
		harness.Pause(ctx, moment)
		if cpuOf(servers)-before < idleCores*moment.Seconds() {
			return
		}
	}
}
