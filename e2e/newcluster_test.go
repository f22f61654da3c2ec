//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestNewClusterOnABrokersRecords loses the only data_dir beside running clients, and follows the runbook. The topic was created
// through the node, so clients know neither the broker's topic id nor its epochs.
func TestNewClusterOnABrokersRecords(t *testing.T) {
	r := newOneNodeRun(t, harness.ClusterOpts{})
	const topic, partitions = "orders", 3
	r.create(topic, partitions, "max.message.bytes", "5000", "retention.ms", "3600000")
	w := harness.StartWorkload(t, r.Bootstrap(), topic, partitions, 50*time.Millisecond, "a")
	r.must(w.H.WaitAcks(r.ctx, partitions, time.Now(), 10))
	_, err := harness.RawCall[*kmsg.OffsetCommitResponse](r.ctx, r.node.KafkaAddr(),
		&kmsg.OffsetCommitRequest{Version: 6, Group: "idle", Generation: -1, Topics: harness.CommitOf(topic, 0, 7)})
	r.must(err)
	hasOffset := func(ctx context.Context, addr string) error {
		if offsets, err := harness.CommittedOffsets(ctx, addr, "idle", topic, 1); err != nil || offsets[0] != 7 {
			return errors.Join(fmt.Errorf("the committed offsets are %v", offsets), err)
		}
		return nil
	}
	harness.WaitFor(t, "the offset on the broker", time.Minute, func(ctx context.Context) error { return hasOffset(ctx, r.node.Broker.Addr()) })
	id, configs := r.topicID(topic), r.ownConfigs(topic)
	epochs, err := harness.LeaderEpochs(r.ctx, r.node.KafkaAddr(), topic)
	r.must(err)
	producer, err := harness.ProducerID(r.ctx, r.node.KafkaAddr())
	r.must(err)

	r.node.StopProxy(t)
	r.beginNewCluster()

	r.must(w.H.WaitAcks(r.ctx, partitions, time.Now(), 10))
	r.must(w.StopProducing(r.ctx))
	r.must(w.WaitConsumed(r.ctx))
	w.H.Check(r.ReadBrokers(r.Nodes, topic, partitions), partitions).Report(t)
	r.must(hasOffset(r.ctx, r.node.KafkaAddr()))
	if r.topicID(topic) != id || r.ownConfigs(topic) != configs {
		t.Errorf("topic %x with %s became %x with %s", id, configs, r.topicID(topic), r.ownConfigs(topic))
	}
	if now, err := harness.LeaderEpochs(r.ctx, r.node.KafkaAddr(), topic); err != nil || now[0] <= epochs[0] {
		t.Errorf("the leader epochs %v became %v: %v", epochs, now, err)
	}
	if next, err := harness.ProducerID(r.ctx, r.node.KafkaAddr()); err != nil || next <= producer {
		t.Errorf("producer id %d follows %d: %v", next, producer, err)
	}
}

// TestNewClusterWithAShorterDefaultRetention stands for an archive that is restored on a broker with another file.
func TestNewClusterWithAShorterDefaultRetention(t *testing.T) {
	r := newOneNodeRun(t, harness.ClusterOpts{})
	const topic = "orders"
	alterBrokers(r.ctx, t, r.node.KafkaAddr(), map[string]string{"log.retention.ms": "-1"})
	r.create(topic, 1)
	r.node.Must(t, "backup", "prepare")

	r.node.StopProxy(t)
	alterBrokers(r.ctx, t, r.node.Broker.Addr(), map[string]string{"log.retention.ms": "60000"})
	r.beginNewCluster()
	if own := r.ownConfigs(topic); own != "map[retention.ms:-1]" {
		t.Errorf("the topic's own configs are %s", own)
	}
}

// beginNewCluster starts the stopped node on an empty data_dir, and adopts the broker's topics.
func (r *oneNodeRun) beginNewCluster() {
	r.must(os.Rename(r.node.DataDir(), r.node.DataDir()+"-aside"))
	r.must(os.Mkdir(r.node.DataDir(), 0o700))
	r.must(os.WriteFile(filepath.Join(r.node.DataDir(), "new-cluster"), nil, 0o600))
	r.node.StartProxy(r.t)
	harness.WaitFor(r.t, "the new cluster", time.Minute, r.node.Ready)
	r.node.Must(r.t, "adopt", "--all", "--abort-open")
}

func (r *oneNodeRun) ownConfigs(topic string) string {
	resp, err := harness.RawCall[*kmsg.DescribeConfigsResponse](r.ctx, r.node.KafkaAddr(), &kmsg.DescribeConfigsRequest{Version: 2,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}})
	r.must(err)
	own := make(map[string]string)
	for _, c := range resp.Resources[0].Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			own[c.Name] = *c.Value
		}
	}
	return fmt.Sprint(own)
}
