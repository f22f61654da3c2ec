//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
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

// aloneRun is a cluster of one, on a broker that has served the topic "orders" before.
type aloneRun struct{ gapRun }

// TestTheBrokerGoesOnAlone checks against Kafka's own coordinators what package standalone assumes of them.
func TestTheBrokerGoesOnAlone(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 7*time.Minute)
	defer cancel()
	r := &aloneRun{t: t, ctx: ctx}
	harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1, Seed: r.seed,
		Settings: func(*harness.Node) []string { return []string{"topics.adopt=all", "groups.offsets_retention=24h"} },
		Prepare: func(_ *testing.T, n *harness.Node) {
			n.Broker.Settings = append(n.Broker.Settings, "offsets.retention.minutes=1", "offsets.retention.check.interval.ms=1000",
				"group.consumer.session.timeout.ms=600000", "group.consumer.max.session.timeout.ms=600000")
		}})
	node := r.Node(1)

	r.write(r.Bootstrap(), "new", "orders")
	for group, offset := range map[string]int64{"classic": 2, "modern": 2, "ahead": 1000, "deleted": 1} {
		r.commit(group, offset)
	}
	r.must(shares.Reset(ctx, node.KafkaAddr(), "queue", "orders", 1))
	r.awaitOffsets("ahead=2", "classic=2", "deleted=1", "modern=2", "queue=1")

	_, err := harness.RawCall[*kmsg.DeleteGroupsResponse](ctx, node.KafkaAddr(), &kmsg.DeleteGroupsRequest{Groups: []string{"deleted"}})
	r.must(err)
	kept := []string{"ahead=2", "classic=2", "modern=2", "queue=1"}
	r.awaitOffsets(kept...)
	for end := time.Now().Add(80 * time.Second); time.Now().Before(end); harness.Pause(ctx, time.Second) {
		if err := r.compareOffsets(kept); err != nil {
			t.Fatalf("while the broker's retention of a minute passes: %v", err)
		}
	}

	open := r.client(r.Bootstrap(), kgo.TransactionalID("open"))
	r.must(open.BeginTransaction())
	r.must(open.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("uncommitted")}).FirstErr())
	r.must(node.Proc.Kill9())
	open.Close()
	r.goOnAlone()
}

// seed leaves a member of each group protocol on the broker.
func (r *aloneRun) seed(c *harness.Cluster) {
	r.Cluster = c
	addr := c.Node(1).Broker.Addr()
	createWith(r.ctx, r.t, addr, "orders", "retention.ms", "3600000")
	r.write([]string{addr}, "old", "orders")
	harness.WaitFor(r.t, "the broker's group coordinator", time.Minute, func(ctx context.Context) error {
		_, err := shares.Coordinator(ctx, addr, "classic")
		return err
	})

	join := &kmsg.JoinGroupRequest{Version: 5, Group: "classic", ProtocolType: "consumer", InstanceID: new("static"),
		SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000, Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}
	harness.WaitFor(r.t, "a classic member", time.Minute, func(ctx context.Context) error {
		joined, err := harness.RawCall[*kmsg.JoinGroupResponse](ctx, addr, join)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(joined.ErrorCode)
	})
	beat := &kmsg.ConsumerGroupHeartbeatRequest{Group: "modern", RebalanceTimeoutMillis: 600_000, SubscribedTopicNames: []string{"orders"},
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	harness.WaitFor(r.t, "a member of the consumer protocol", time.Minute, func(ctx context.Context) error {
		joined, err := harness.RawCall[*kmsg.ConsumerGroupHeartbeatResponse](ctx, addr, beat)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(joined.ErrorCode)
	})
}

func (r *aloneRun) commit(group string, offset int64) {
	req := &kmsg.OffsetCommitRequest{Version: 7, Group: group, Generation: -1, Topics: harness.CommitOf("orders", 0, offset)}
	resp, err := harness.RawCall[*kmsg.OffsetCommitResponse](r.ctx, r.Node(1).KafkaAddr(), req)
	r.must(err)
	r.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}

func (r *aloneRun) awaitOffsets(want ...string) {
	r.t.Helper()
	harness.WaitFor(r.t, "the broker's offsets", time.Minute, func(context.Context) error { return r.compareOffsets(want) })
}

func (r *aloneRun) compareOffsets(want []string) error {
	addr := r.Node(1).Broker.Addr()
	var got []string
	for _, group := range []string{"ahead", "classic", "deleted", "modern"} {
		offsets, err := harness.CommittedOffsets(r.ctx, addr, group, "orders", 1)
		if err != nil {
			return err
		}
		if offsets[0] > 0 {
			got = append(got, fmt.Sprintf("%s=%d", group, offsets[0]))
		}
	}
	positions, err := shares.Positions(r.ctx, addr, "queue")
	if err != nil {
		return err
	}
	for _, p := range positions {
		got = append(got, fmt.Sprintf("queue=%d", p.Start))
	}

	if !slices.Equal(got, want) {
		return fmt.Errorf("the broker has %v, want %v", got, want)
	}
	return nil
}

func (r *aloneRun) goOnAlone() {
	node := r.Node(1)
	r.must(os.RemoveAll(node.DataDir()))
	said := node.Must(r.t, "leave", "--keep-this-broker", "--force", "--nodes-only", "--yes", "--config", node.ConfFile())
	if !strings.Contains(said, `aborted in the topics ["orders"]`) {
		r.t.Errorf("leave does not name the open transaction:\n%s", said)
	}
	brokersSay(r.Cluster, "orders", map[string]string{"retention.ms": "3600000", "max.message.bytes": "1048588"}, r.Node(1))

	direct := []string{r.Node(1).Broker.Addr()}
	r.write(direct, "new", "orders")
	after := r.client(direct, kgo.ConsumerGroup("classic"), kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if values, offset := r.readUntilNew(after); len(values) != 1 || offset != 4 {
		r.t.Errorf("the group reads %q up to offset %d, want only the record after the aborted transaction", values, offset)
	}
}
