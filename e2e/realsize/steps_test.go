//go:build e2e

package realsize

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// join starts two more machines, and waits until they have everything.
func (s *site) join() {
	joining := s.Spare
	s.Nodes, s.Spare = append(s.Nodes, joining...), nil
	harness.StartBrokers(s.T, joining[0].Broker, joining[1].Broker)
	for _, n := range joining {
		n.Upstream = n.Broker.Addr()
		s.configure(n)
		n.StartProxy(s.T)
	}

	var members []string
	for _, n := range s.Nodes {
		members = append(members, fmt.Sprintf("%d=%s", n.ID, n.RaftAddr()))
	}
	s.command(1, "members", "set", strings.Join(members, ","), "--wait", "24h")
	s.awaitHealthy()

	for _, n := range joining {
		s.expectLoads(n, s.oldTopics()...)
	}
}

// stopBroker makes a broker miss records in most partitions, which its node keeps in the Raft log.
func (s *site) stopBroker() {
	s.shutDown(s.Node(2).Broker)
	s.wide.fill(s.scaled(300 * mib))
}

func (s *site) startBroker() {
	must(s.T, s.Node(2).Broker.Start(limited(s.T)))
	s.awaitHealthy()
}

// killMachine returns when the other nodes have trimmed entries that the machine has missed.
func (s *site) killMachine() {
	missed := s.scaled(2 * logRetainBytes)
	s.KillNode(3)
	s.large.fill(missed / 2)
	s.wide.fill(missed / 2)

	await(s.T, "trimmed Raft logs", func(context.Context) error {
		for _, n := range s.Others(3) {
			kept := int64(harness.Metric(s.T, n, "lockstep_raft_log_bytes"))
			if kept >= missed {
				return fmt.Errorf("node %d keeps %d MiB", n.ID, kept/mib)
			}
		}
		return nil
	})
	s.streams.awaitPurge()
}

func (s *site) startMachine() {
	s.RestartNode(3)
	s.awaitHealthy()

	if s.copied(3) == 0 {
		s.T.Error("node 3 copied nothing, so it was not away beyond the Raft log")
	}
	s.expectLoads(s.Node(3), repartitionTopic)
}

// writeDirectly gets the large topic quarantined on one broker.
func (s *site) writeDirectly() {
	n := s.Node(2)
	s.copiedBefore = s.copied(n.ID)
	before := len(n.LogLines("partition quarantined"))

	cl := newClient(s.T, n.Broker.Addr())
	defer cl.Close()
	must(s.T, cl.ProduceSync(limited(s.T), &kgo.Record{Topic: "large", Value: []byte("past the node")}).FirstErr())

	await(s.T, "the quarantine", func(context.Context) error {
		if len(n.LogLines("partition quarantined")) == before {
			return errors.New("the node has not noticed the record")
		}
		return nil
	})
}

func (s *site) awaitRebuild() {
	await(s.T, "the rebuild's copy", func(context.Context) error {
		copied := int64(s.copied(2) - s.copiedBefore)
		if copied < s.size*6/10 {
			return fmt.Errorf("%d MiB are copied", copied/mib)
		}
		return nil
	})
	s.awaitHealthy()
	s.expectLoads(s.Node(2), "large")
}

// deleteArchive deletes a topic that the backup has whole. Its writer cannot go on without it.
func (s *site) deleteArchive() {
	s.archive.stop()
	s.command(1, "backup", "now")
	must(s.T, harness.DeleteTopic(limited(s.T), s.Node(1).KafkaAddr(), "archive"))
}

// restoreArchive writes to the topic again as soon as it is served, while two brokers still copy it.
func (s *site) restoreArchive() {
	s.command(1, "restore", "--topic", "archive", "--yes")

	s.archive.connect()
	s.archive.start(1, 1)
	s.awaitHealthy()

	for _, n := range s.Nodes {
		s.expectLoads(n, "archive")
	}
}

func (s *site) beginExchange() {
	s.command(1, "exchange", "begin")
}

// finishExchange puts an empty broker in the place of the first, with the same log directory.
func (s *site) finishExchange() {
	n := s.Node(1)
	old := n.Broker
	s.shutDown(old)
	must(s.T, os.RemoveAll(old.DataDir()))

	n.Broker = harness.MakeBroker(s.T, old.Dir, old.NodeID)
	n.Broker.Port = old.Port
	asShipped(n.Broker)
	harness.StartBrokers(s.T, n.Broker)

	s.command(1, "exchange", "finish")
	s.awaitHealthy()
	s.expectLoads(n, s.oldTopics()...)
}

// oldTopics are those with records above firstOffset.
func (s *site) oldTopics() []string {
	topics := []string{"words-lines", "words-counts", repartitionTopic, changelogTopic}
	for _, l := range s.ledgers() {
		topics = append(topics, l.topics...)
	}
	return topics
}

type replica struct {
	node  int
	topic string
}

// expectLoads requires that a broker has loaded the topics from segment files since the last call.
func (s *site) expectLoads(n *harness.Node, topics ...string) {
	s.T.Helper()
	for _, topic := range topics {
		r, loads := replica{n.ID, topic}, n.LoadsOf(topic)
		if loads == s.loads[r] {
			s.T.Errorf("the broker of node %d has not loaded %s from segment files", n.ID, topic)
		}
		s.loads[r] = loads
	}
}

// copied returns the bytes that a node has copied from its peers since it started.
func (s *site) copied(node int) float64 {
	return harness.Metric(s.T, s.Node(node), "lockstep_copy_received_bytes_total")
}
