//go:build e2e

package following

import (
	"context"
	"fmt"
	"os"
	"path"
	"reflect"
	"regexp"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

const (
	orders     = "orders"
	partitions = 6
)

// nodes is a cluster whose brokers follow their nodes, under producers and a consumer.
type nodes struct {
	*harness.Cluster
	t    *testing.T
	load *harness.Workload
}

func followSetting(follow bool) []string { return []string{fmt.Sprint("broker.follow=", follow)} }

// TestBrokersFollowTheirNodes takes one cluster through everything that changes who leads a broker's partitions.
func TestBrokersFollowTheirNodes(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Settings: func(n *harness.Node) []string { return followSetting(n.ID != 3) }})
	c.CreateTopic(c.Node(1), orders, partitions)
	zstd := []kgo.Opt{kgo.ProducerBatchCompression(kgo.ZstdCompression())}
	s := &nodes{c, t, harness.StartWorkloadWith(t, zstd, c.Bootstrap(), orders, partitions, 20*time.Millisecond, "p1", "p2")}

	for _, step := range []func(){s.turnOn, s.transactions, s.abortsInOneCatchUp, s.oldConsumer, s.deleteRecords, s.extend, s.createOnBroker,
		s.restartNode, s.killBroker, s.goOnAlone, s.pauseNode, s.turnOff} {
		began := time.Now()
		step()
		s.goesOn()
		t.Logf("%s: %.1f s", path.Ext(runtime.FuncForPC(reflect.ValueOf(step).Pointer()).Name()), time.Since(began).Seconds())
	}

	s.must(s.load.StopProducing(t.Context()))
	s.must(s.load.WaitConsumed(t.Context()))
	c.WaitBrokersHold(c.Nodes, orders, s.load.H.Ends())
	s.load.H.Check(c.ReadBrokers(c.Nodes, orders, partitions), partitions).Report(t)
	c.Verify()
	if lines := c.LogLines("quarantined"); len(lines) > 0 {
		t.Errorf("a replica was quarantined: %s", lines[0])
	}
	for _, n := range c.Nodes {
		s.wantNoTruncation(n.Broker)
	}
	s.leave()
}

func (s *nodes) leave() {
	s.Node(1).Must(s.t, "leave", "--end-transactions")
	for _, n := range s.Nodes {
		s.must(n.Broker.NoTraceOfNode(s.t.Context()))
	}
}

func (s *nodes) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *nodes) await(what string, probe func(context.Context) error) {
	s.t.Helper()
	harness.WaitFor(s.t, what, patience, probe)
}

// goesOn returns when every broker has records that were produced after the call.
func (s *nodes) goesOn() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	s.must(s.load.H.WaitAcks(ctx, partitions, time.Now(), 2))
	s.WaitBrokersHold(s.Nodes, orders, s.load.H.Ends())
	s.WaitHealthyWithin(patience)
}

// truncation is Kafka's message when it removes records from the end of a log.
var truncation = regexp.MustCompile(`partition=[^_].*(Truncating to offset|Truncate and start at offset).*`)

func (s *nodes) wantNoTruncation(b *harness.Broker) {
	log, err := os.ReadFile(b.OutFile())
	s.must(err)
	if line := truncation.Find(log); line != nil {
		s.t.Errorf("broker %d has truncated a log: %s", b.NodeID, line)
	}
}

// ledBy waits until a broker's partitions of a topic are all led by its node, or all by itself.
func (s *nodes) ledBy(n *harness.Node, topic string, byNode bool) {
	s.t.Helper()
	s.await(fmt.Sprint("the leaders on the broker of node ", n.ID), func(ctx context.Context) error {
		meta, err := harness.Metadata(ctx, n.Broker.Addr(), topic)
		if err != nil {
			return err
		}
		for _, p := range meta.Topics[0].Partitions {
			if p.Leader < 0 || byNode == (int(p.Leader) == n.Broker.NodeID) {
				return fmt.Errorf("%s/%d is led by %d", topic, p.Partition, p.Leader)
			}
		}
		return nil
	})
}

func (s *nodes) restartWith(n *harness.Node, follow bool) {
	n.StopProxy(s.t)
	n.Settings = followSetting(follow)
	n.StartProxy(s.t)
	n.WaitFollowing(s.t, follow)
	s.ledBy(n, orders, follow)
}

// turnOn ends a time in which one broker is written with Produce requests.
func (s *nodes) turnOn() {
	s.goesOn()
	s.ledBy(s.Node(1), orders, true)
	s.ledBy(s.Node(3), orders, false)
	s.restartWith(s.Node(3), true)
}

func (s *nodes) turnOff() {
	// The node was interrupted after it had assigned itself a partition, and before it joined the ISR.
	const topic = "joining"
	b := s.Node(2).Broker
	s.assignOnBroker(b, topic)

	s.restartWith(s.Node(2), false)
	s.await("the broker's own metadata", s.Node(2).Broker.NoTraceOfNode)
}

func (s *nodes) restartNode() { s.restartWith(s.Node(1), true) }

func (s *nodes) killBroker() {
	n := s.Node(2)
	n.Broker.Kill9(s.t)
	n.Broker.Restart(s.t)
	n.WaitFollowing(s.t, true)
}

// goOnAlone uses the broker that has restarted, and so is outside the ISR.
func (s *nodes) goOnAlone() {
	n := s.Node(2)
	ends := s.load.H.Ends()
	s.WaitBrokersHold([]*harness.Node{n}, orders, ends)
	killed := time.Now()
	s.KillNode(n.ID)
	n.Broker.Restart(s.t)
	s.ledBy(n, orders, false)
	ctx, cancel := context.WithDeadline(s.t.Context(), killed.Add(aloneWithin))
	defer cancel()
	_, err := harness.ReadTo(ctx, []string{n.Broker.Addr()}, orders, ends)
	s.must(err)

	n.StartProxy(s.t)
	s.ledBy(n, orders, true)
}

func (s *nodes) pauseNode() {
	n := s.Node(3)
	s.must(n.Proc.Signal(syscall.SIGSTOP))
	s.ledBy(n, orders, false)
	s.must(n.Proc.Signal(syscall.SIGCONT))
	s.ledBy(n, orders, true)
}
