package node

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
)

// deadLetterCluster implements deadletter.Cluster.
type deadLetterCluster struct{ n *Node }

func (c deadLetterCluster) BrokerSettings() (all map[string]string, known bool) {
	all, own := brokerSettings{defaults: c.n.topics}.TopicDefaults()
	return all, own != nil
}

func (c deadLetterCluster) Topic(name string) *proxy.Topic {
	return c.n.parts.Publisher.View().Topics.Named(name)
}

func (c deadLetterCluster) CreateTopic(ctx context.Context, name string, config map[string]string) error {
	return c.n.proxy.CreateTopic(ctx, name, config)
}

func (c deadLetterCluster) Produce(ctx context.Context, topic string, partition int32, batch []byte) error {
	got, err := savedProducer(c).produceAtLeader(ctx, savedBatch{topic, partition, batch})
	if err != nil || got.Code == 0 {
		return err
	}
	return fmt.Errorf("%w %s", kerr.ErrorForCode(got.Code), got.Message)
}
