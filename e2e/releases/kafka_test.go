//go:build e2e

package releases

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// kafkaCluster is a native cluster that has grown from one broker to three. Its controller is a process of its own,
// so that a broker can be added or emptied without a change of the quorum.
type kafkaCluster struct {
	t       *testing.T
	brokers map[int]*harness.Broker
	addrs   []string
	drained int32
}

// growKafka starts one broker and calls onPlainBroker. Then it restarts the broker, and replicates its partitions to two more.
func growKafka(t *testing.T, onPlainBroker func(addrs []string)) *kafkaCluster {
	dir := harness.RunDir(t)
	controller := harness.MakeBroker(t, filepath.Join(dir, "controller"), 100)
	quorum := harness.Loopback(controller.ControllerPort)
	controller.Settings = []string{"process.roles=controller", "listeners=CONTROLLER://" + quorum, "advertised.listeners=CONTROLLER://" + quorum,
		"broker.session.timeout.ms=9000"} // Kafka's default
	check(t, controller.Format(t.Context()))
	check(t, controller.Spawn())

	c := &kafkaCluster{t: t, brokers: map[int]*harness.Broker{}}
	for id := 1; id <= 3; id++ {
		b := harness.MakeBroker(t, filepath.Join(dir, "kafka"+strconv.Itoa(id)), id)
		b.JoinClusterOf(controller)
		// As in Lockstep, one machine coordinates all groups and transactions, so that every client loses its coordinator.
		b.Settings = []string{"process.roles=broker", "listeners=PLAINTEXT://" + b.Addr(), "controller.quorum.voters=100@" + quorum,
			"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"}
		check(t, b.Format(t.Context()))
		c.brokers[id] = b
		c.addrs = append(c.addrs, b.Addr())
	}

	c.brokers[1].Restart(t)
	onPlainBroker(c.addrs)
	c.stop(1)
	c.brokers[1].Restart(t)
	check(t, c.brokers[2].Spawn())
	c.start(3)
	return c
}

func (c *kafkaCluster) kill(id int) { c.brokers[id].Kill9(c.t) }

func (c *kafkaCluster) stop(id int) { c.brokers[id].Stop(c.t) }

func (c *kafkaCluster) start(id int) {
	check(c.t, c.brokers[id].Spawn())
	// Until the broker responds, the others may still count its former process as in sync.
	harness.WaitFor(c.t, "the broker to respond", harness.BrokerReady, func(ctx context.Context) error {
		_, err := harness.Metadata(ctx, c.brokers[id].Addr(), transactionsTopic)
		return err
	})
	c.settle()
}

func (c *kafkaCluster) drain(id int) {
	c.drained = int32(id)
	c.settle()
}

func (c *kafkaCluster) undrain(int) { c.drain(0) }

func (c *kafkaCluster) replace(id int) {
	c.kill(id)
	check(c.t, os.RemoveAll(c.brokers[id].DataDir()))
	check(c.t, c.brokers[id].Format(c.t.Context()))
	c.start(id)
}

// replicas lists the brokers of a partition with the preferred leader first, and a drained broker last.
func (c *kafkaCluster) replicas(partition int32) []int32 {
	all := []int32{partition%3 + 1, (partition+1)%3 + 1, (partition+2)%3 + 1}
	if all[0] == c.drained {
		return append(all[1:], c.drained)
	}
	return all
}

// settle returns when every partition has three replicas in sync, and its preferred leader.
func (c *kafkaCluster) settle() {
	admin, err := kgo.NewClient(harness.ClientOpts(c.addrs)...)
	check(c.t, err)
	defer admin.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), harness.HealthyWithin)
	defer cancel()
	check(c.t, harness.WaitUntil(ctx, 500*time.Millisecond, func(ctx context.Context) error { return c.moveReplicasAndLeaders(ctx, admin) }))
}

// moveReplicasAndLeaders requests what is missing, and returns an error if anything was.
func (c *kafkaCluster) moveReplicasAndLeaders(ctx context.Context, admin *kgo.Client) error {
	known, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, admin)
	if err != nil {
		return err
	}
	if len(known.Brokers) < 3 {
		return fmt.Errorf("the cluster has %d brokers", len(known.Brokers))
	}

	reassign := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	var unsettled error
	inSync := true
	for _, topic := range known.Topics {
		moves := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: *topic.Topic}
		for _, p := range topic.Partitions {
			want := c.replicas(p.Partition)
			if !slices.Equal(p.Replicas, want) {
				moves.Partitions = append(moves.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p.Partition, Replicas: want})
			}
			inSync = inSync && len(p.ISR) == 3
			if len(p.ISR) < 3 || p.Leader != want[0] {
				unsettled = fmt.Errorf("%s/%d has the leader %d, and %v in sync", *topic.Topic, p.Partition, p.Leader, p.ISR)
			}
		}
		if len(moves.Partitions) > 0 {
			reassign.Topics = append(reassign.Topics, moves)
		}
	}

	switch {
	case len(reassign.Topics) > 0:
		resp, err := reassign.RequestWith(ctx, admin)
		if err != nil {
			return err
		}
		return cmp.Or(kerr.ErrorForCode(resp.ErrorCode), fmt.Errorf("%d topics are being reassigned", len(reassign.Topics)))
	case unsettled != nil && inSync:
		_, err = kmsg.NewPtrElectLeadersRequest().RequestWith(ctx, admin)
	}
	return cmp.Or(err, unsettled)
}
