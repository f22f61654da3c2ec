//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// TestRollingUpgradeKeepsEverything upgrades a cluster of the previous release node by node, while small
// producers' batches are merged and a transaction stays open. Only the cluster-wide retention keeps a
// topic's old records: the brokers' files would delete them. They must outlive the upgrade, and then
// brokers that have forgotten that setting with their disks. A share group reads all of it.
func TestRollingUpgradeKeepsEverything(t *testing.T) {
	upgradeKeepsEverything(t, harness.PreviousRelease)
}

// TestFullStopKeepsEverything is the same from releases whose nodes must all be stopped. With 0.3.0 only the brokers know the
// retention, and 1.0.0 has changed how long the brokers remember producers.
func TestFullStopKeepsEverything(t *testing.T) {
	t.Run("0.3.0", func(t *testing.T) { upgradeKeepsEverything(t, harness.ThirdRelease) })
	t.Run("1.0.0", func(t *testing.T) { upgradeKeepsEverything(t, harness.FifthRelease) })
}

// remembersProducersFor waits until a node's broker has this producer.id.expiration.ms as a dynamic default; "": none.
func remembersProducersFor(t *testing.T, n *harness.Node, want string) {
	t.Helper()
	req := &kmsg.DescribeConfigsRequest{Version: 1, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker}}}
	harness.WaitFor(t, fmt.Sprintf("producer.id.expiration.ms=%s on broker %d", want, n.ID), time.Minute, func(ctx context.Context) error {
		resp, err := harness.RawCall[*kmsg.DescribeConfigsResponse](ctx, n.Broker.Addr(), req)
		if err != nil {
			return err
		}

		got := ""
		for _, c := range resp.Resources[0].Configs {
			if c.Name == "producer.id.expiration.ms" && c.Value != nil {
				got = *c.Value
			}
		}
		if got != want {
			return fmt.Errorf("it is %q", got)
		}
		return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	})
}

// offersStreams waits until every node offers streams groups, and a member can join one.
func offersStreams(t *testing.T, c *harness.Cluster, topic string) {
	none := []kmsg.TaskIDs{}
	join := &kmsg.StreamsGroupHeartbeatRequest{Group: "streams", MemberID: "member", ActiveTasks: none, StandbyTasks: none, WarmupTasks: none,
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SourceTopics: []string{topic}}}}}
	harness.WaitFor(t, "streams groups", time.Minute, func(ctx context.Context) error {
		for _, n := range c.Nodes {
			resp, err := harness.RawCall[*kmsg.ApiVersionsResponse](ctx, n.KafkaAddr(), harness.APIVersionsRequest(3))
			if err != nil || !slices.ContainsFunc(resp.ApiKeys, func(api kmsg.ApiVersionsResponseApiKey) bool { return api.ApiKey == join.Key() }) {
				return errors.Join(err, fmt.Errorf("not so at node %d", n.ID))
			}
		}
		addr, err := shares.Coordinator(ctx, c.Node(1).KafkaAddr(), join.Group)
		if err != nil {
			return err
		}
		resp, err := harness.RawCall[*kmsg.StreamsGroupHeartbeatResponse](ctx, addr, join)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
}

func upgradeKeepsEverything(t *testing.T, release string) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Program: harness.OlderBinary(t, release),
		Settings: func(*harness.Node) []string { return []string{"topics.retention_check_interval=1s"} }})
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
	defer cancel()
	const ledger, pending, partitions = "ledger", "pending", 3
	alterBrokers(ctx, t, c.Node(1).KafkaAddr(), map[string]string{"log.retention.ms": "-1"})
	c.CreateTopic(c.Node(1), ledger, partitions)
	c.CreateTopic(c.Node(1), pending, partitions)
	keepsForEver(t, c, ledger)
	for p := range int32(partitions) {
		if err := sendOne(ctx, c.Bootstrap(), kgo.Record{Topic: ledger, Partition: p, Value: []byte("old"), Timestamp: time.Now().Add(-30 * 24 * time.Hour)}); err != nil {
			t.Fatal(err)
		}
	}
	small := startSmallProducers(t, c, time.Second)
	small.waitMerged()
	open := newTransactor(t, c, "across", kgo.TransactionTimeout(10*time.Minute))
	open.write(pending, partitions, "before")
	want := []string{"before"}
	if release == harness.FifthRelease {
		remembersProducersFor(t, c.Node(1), "2147483647")
	}
	rolling := release == harness.PreviousRelease
	if !rolling {
		upgradeAfterAFullStop(t, c)
	}
	for _, n := range c.Nodes {
		if rolling {
			waitLevel(n, t, harness.PreviousReleaseLevel)
			offersStreams(t, c, ledger)
			restartWith(n, t, harness.LockstepBinary(t))
		}
		c.WaitHealthy()
		remembersProducersFor(t, n, "")
		if err := small.w.H.WaitAcks(ctx, smallPartitions, time.Now(), 100); err != nil {
			t.Fatalf("after the upgrade of node %d: %v", n.ID, err)
		}
		want = append(want, fmt.Sprint("after node ", n.ID))
		open.produce(pending, partitions, want[len(want)-1])
	}
	waitLevel(c.Node(1), t, newestLevel)
	offersStreams(t, c, ledger)
	drain := sharesBeside(t, c, ledger, pending, small.w.H.Topic)
	open.commit()
	readsCommitted(t, c.Bootstrap(), pending, partitions, want...)
	small.finish(ctx)
	drain(ctx)
	for _, n := range c.Nodes {
		c.WipeBrokerOf(ctx, n)
		c.WaitBrokersHold(c.Nodes, ledger, map[int32]int64{0: 1, 1: 1, 2: 1})
		c.WaitHealthy()
	}
	keepsForEver(t, c, ledger)
	readsCommitted(t, c.Bootstrap(), ledger, partitions, "old")
	readsCommitted(t, c.Bootstrap(), pending, partitions, want...)
	c.Verify()
}

// keepsForEver returns when every node describes the topic with no limit of time.
func keepsForEver(t *testing.T, c *harness.Cluster, topic string) {
	t.Helper()
	for _, n := range c.Nodes {
		harness.WaitFor(t, fmt.Sprint("retention.ms=-1 on node ", n.ID), time.Minute, func(ctx context.Context) error {
			if got := describeTopic(ctx, t, n.KafkaAddr(), topic)["retention.ms"]; !strings.HasPrefix(got, "-1") {
				return fmt.Errorf("it is %s", got)
			}
			return nil
		})
	}
}
