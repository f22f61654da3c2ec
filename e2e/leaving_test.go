//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestLeaving stops the proxies for good. Each broker has every record, and is
// written to and read directly from then on; a consumer group goes on at any of
// them where it was, because the brokers were told what it had committed.
func TestLeaving(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	const topic, partitions, each = "left", 3, 200
	c := harness.NewCluster(t)
	c.CreateTopic(c.Node(1), topic, partitions)
	alterTopic(t, ctx, c.Node(1), topic, 0, map[string]string{"retention.bytes": "9000000000"})
	createWith(ctx, t, c.Node(1).KafkaAddr(), "keyed", "cleanup.policy", "compact")
	brokersSay(c, "keyed", map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "-1"}, c.Nodes...)
	harness.ProduceAll(t, harness.NewHistory(topic), c.Bootstrap(), "p", partitions, each)
	a := &adoptee{topic: topic, partitions: partitions, starts: map[int32]int64{}, ends: map[int32]int64{}}
	for p := range int32(partitions) {
		a.starts[p], a.ends[p] = 0, each
	}
	group := &oldReaders{a: a}
	group.start(ctx, t, c.Bootstrap())
	busy := group.member(t, c.Bootstrap())
	busy.PollRecords(ctx, 1) // it is a member now
	if reports, err := c.Node(2).HandBack(ctx, false); err == nil || !strings.Contains(fmt.Sprint(reports), "["+oldGroup) {
		t.Errorf("leave while the group has a member: %v\n%+v", err, reports)
	}
	busy.Close()
	harness.WaitFor(t, "every broker to be told", time.Minute, func(ctx context.Context) error {
		_, err := c.Node(3).HandBack(ctx, false)
		return err
	})
	committed := group.committed
	for _, n := range c.Nodes {
		n.StopProxy(t)
	}
	brokersSay(c, topic, map[string]string{"retention.ms": "604800000", "retention.bytes": "9000000000"}, c.Nodes...)
	brokersSay(c, "keyed", map[string]string{"cleanup.policy": "compact"}, c.Nodes...)
	before := harness.Dump{}
	for i, n := range c.Nodes {
		addr := n.Broker.Addr()
		got, err := harness.CommittedOffsets(ctx, addr, oldGroup, topic, partitions)
		if err != nil {
			t.Fatal(err)
		}
		for p, want := range committed {
			if got[p] != want {
				t.Errorf("the broker of node %d says that the group has committed %v, it was %v", n.ID, got, committed)
				break
			}
		}
		d, err := harness.ReadBroker(ctx, addr, topic, partitions)
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			before = d
		}
		if err := harness.SameDump(before, d, partitions); err != nil || d.Records() != partitions*each {
			t.Errorf("the broker of node %d: %d records, %v", n.ID, d.Records(), err)
		}
		harness.ProduceAll(t, harness.NewHistory(topic), []string{addr}, "direct", partitions, each)
		at := &oldReaders{a: a, committed: map[int32]int64{}}
		maps.Copy(at.committed, committed)
		at.goOn(ctx, t, []string{addr}, map[int32]int64{0: 2 * each, 1: 2 * each, 2: 2 * each})
	}
}
