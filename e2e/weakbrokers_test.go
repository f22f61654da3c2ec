//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// weakButDeleting are the weaknesses of a broker that does delete topics.
const weakButDeleting = "sequences,silent,disorder,codecs,no-topic-ids,keeps-offsets,no-settings,waits-each,no-time-search,short-answers"

// TestAdoptionAtWeakBrokers adopts topics of brokers that have no topic ids and take one batch
// at a time. One topic is on one broker, with a committed offset. Another has as many records on
// all three, but other ones: one copy counts, one is given up, and one stays aside. With
// E2E_BROKER it runs before that broker.
func TestAdoptionAtWeakBrokers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var single *adoptee
	var copies []*adoptee
	committed := map[int32]int64{0: 7, 1: 30}
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: os.Getenv("E2E_BROKER") == "", Weak: weakButDeleting,
		Seed: func(c *harness.Cluster) {
			single = plainAdoptee(ctx, t, c.Node(2), "single")
			commitAtBroker(ctx, t, single, committed)
			for _, n := range c.Nodes {
				copies = append(copies, plainAdoptee(ctx, t, n, "conflict"))
			}
		}})

	outcomes, err := adopt(ctx, t, c.Node(1), "--all")
	if err == nil || outcomes["conflict"].Error == "" || !slices.Equal(outcomes["single"].Result.Holders, []int{2}) {
		t.Fatalf("adopt --all: %+v (%v), want single from node 2, and no choice for conflict", outcomes, err)
	}
	c.WaitLed(single.topic, single.partitions)
	group := &oldReaders{a: single, committed: maps.Clone(committed)}
	group.goOn(ctx, t, c.Bootstrap(), fillTopic(t, c.Bootstrap(), single.topic, single.partitions, 1<<20))

	outcomes, err = adopt(ctx, t, c.Node(2), "conflict", "--from", "3", "--discard", "2")
	if err != nil || !slices.Equal(outcomes["conflict"].Result.Aside, []int{1}) {
		t.Fatalf("adopt conflict from node 3: %+v (%v), want node 1's copy aside", outcomes, err)
	}
	aside, chosen := copies[0], copies[2]
	restartForKeptOffsets(c, c.Node(2), "node 2 cannot open or connect")
	c.WaitLed(chosen.topic, chosen.partitions)
	ends := fillTopic(t, c.Bootstrap(), chosen.topic, chosen.partitions, 1<<20)
	waitComplete(c, ctx, c.Node(2), chosen.topic, ends)
	aside.same(ctx, t, "the copy kept aside", aside.on.Broker.Addr())
	if _, err := c.Node(1).CLI(ctx, "rebuild", chosen.topic, "--force"); err != nil {
		t.Fatal(err)
	}
	restartForKeptOffsets(c, c.Node(1), "node 1.*: recreating the topic")
	waitComplete(c, ctx, c.Node(1), chosen.topic, ends)
	c.WaitHealthy()
	c.Verify()
	for _, a := range []*adoptee{single, chosen} {
		for _, n := range c.Nodes {
			a.same(ctx, t, fmt.Sprintf("broker of node %d", n.ID), n.Broker.Addr())
		}
	}
}

// TestRecreateAtWeakBrokers: if brokers keep a deleted topic's offsets, a client that creates it
// again is told what to do. After the restarts the topic begins at 0. With E2E_BROKER it runs before
// that broker.
func TestRecreateAtWeakBrokers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	const topic, partitions = "again", 3
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: os.Getenv("E2E_BROKER") == "", Weak: weakButDeleting})
	c.CreateTopic(c.Node(1), topic, partitions)
	c.WaitBrokersHold(c.Nodes, topic, fillTopic(t, c.Bootstrap(), topic, partitions, 1<<20))
	if err := harness.DeleteTopic(ctx, c.Node(2).KafkaAddr(), topic); err != nil {
		t.Fatal(err)
	}
	if err := harness.CreateTopic(ctx, c.Node(3).KafkaAddr(), topic, partitions, 3); err == nil || !strings.Contains(err.Error(), "restart the broker") {
		t.Fatalf("create the topic again: %v, want to be told to restart the broker", err)
	}
	for _, n := range c.Nodes {
		n.Broker.Stop(t)
		n.Broker.Restart(t)
		c.WaitHealthy()
	}
	harness.WaitFor(t, "the name to be free", time.Minute, func(ctx context.Context) error {
		return harness.CreateTopic(ctx, c.Node(3).KafkaAddr(), topic, partitions, 3)
	})
	h := harness.NewHistory(topic)
	harness.ProduceAll(t, h, c.Bootstrap(), "second", partitions, 20)
	c.WaitBrokersHold(c.Nodes, topic, h.Ends())
	h.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
	c.Verify()
}

// restartForKeptOffsets restarts a node's broker when lockstep status asks for that, in the line of
// that problem. Other lines may quote what another node said earlier.
func restartForKeptOffsets(c *harness.Cluster, n *harness.Node, problem string) {
	c.T.Helper()
	asks := regexp.MustCompile(problem + ".*until it restarts\\)?\n +next: +[^\n]*restart the broker")
	harness.WaitFor(c.T, "status to ask for a restart of the broker", time.Minute, func(ctx context.Context) error {
		// Its exit code says that the cluster is not healthy.
		if out, _ := n.CLI(ctx, "status"); !asks.MatchString(out) {
			return errors.New(out)
		}
		return nil
	})
	n.Broker.Stop(c.T)
	n.Broker.Restart(c.T)
}

// plainAdoptee fills a topic on a node's broker, one batch at a time and without a producer id.
func plainAdoptee(ctx context.Context, t *testing.T, on *harness.Node, topic string) *adoptee {
	t.Helper()
	a := &adoptee{topic: topic, on: on, partitions: 2}
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(5) // Chronik's response to version 4 is malformed
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: a.partitions, ReplicationFactor: 1}}
	if resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, on.Broker.Addr(), create); err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatalf("create %s on the broker of node %d: %+v, %v", topic, on.ID, resp, err)
	}
	for i := range int32(40) {
		value := fmt.Sprintf("%s %d of node %d", topic, i, on.ID)
		b := harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{value + "a", value + "b"}}
		if _, code, err := harness.RawProduce(ctx, on.Broker.Addr(), topic, i%a.partitions, b); err != nil || code != 0 {
			t.Fatalf("write to the broker of node %d: code %d, %v", on.ID, code, err)
		}
	}
	a.note(ctx, t)
	return a
}

// commitAtBroker commits offsets for oldGroup, which has no members.
func commitAtBroker(ctx context.Context, t *testing.T, a *adoptee, offsets map[int32]int64) {
	t.Helper()
	for p, offset := range offsets {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.SetVersion(7)
		req.Group, req.Topics = oldGroup, harness.CommitOf(a.topic, p, offset)
		resp, err := harness.RawCall[*kmsg.OffsetCommitResponse](ctx, a.on.Broker.Addr(), req)
		if err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
			t.Fatalf("commit at the broker of node %d: %+v, %v", a.on.ID, resp, err)
		}
	}
}
