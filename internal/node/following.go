package node

import (
	"context"

	"lockstep/internal/broker"
	"lockstep/internal/broker/leaderendpoint"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/watch"
)

// While the broker follows its node, some changes of its logs take another way. The methods in this file replace those of
// broker.Admin for that.

// endpointConfig is that of an endpoint that is not enabled.
func (b *localBroker) endpointConfig() leaderendpoint.Config {
	return leaderendpoint.Config{Broker: b.cfg, Admin: b.Admin, Health: b.health, Profile: b.profile.Get}
}

// allowFollowing is called before Open, when the broker's network is set.
func (b *localBroker) allowFollowing() {
	cfg := b.endpointConfig()
	cfg.Enabled = true
	cfg.Listen = b.network.Listen
	b.endpoint = leaderendpoint.New(cfg)
}

// DeleteRecords implements apply.Broker.
func (b *localBroker) DeleteRecords(ctx context.Context, topic string, partition int32, offset int64) (start int64, err error) {
	if hasSession, err := b.endpoint.DeleteRecords(ctx, topic, partition, offset); hasSession {
		return offset, err
	}
	return b.Admin.DeleteRecords(ctx, topic, partition, offset)
}

// AbortOpen implements readopt.Broker.
func (b *localBroker) AbortOpen(ctx context.Context, topic string, partitions int32) error {
	if err := b.makeLeader(ctx, topic); err != nil {
		return err
	}
	return b.Admin.AbortOpen(ctx, topic, partitions)
}

// CommitHanging implements readopt.Broker.
func (b *localBroker) CommitHanging(ctx context.Context, topic string, p broker.Producer) error {
	if err := b.makeLeader(ctx, topic); err != nil {
		return err
	}
	return b.Admin.CommitHanging(ctx, topic, p)
}

// makeLeader lets the broker write a topic's markers itself. No lane writes to such a topic.
func (b *localBroker) makeLeader(ctx context.Context, topic string) error {
	info, err := b.Admin.Topic(ctx, topic)
	if err != nil || !info.Followed {
		return err
	}
	return b.endpoint.Release(ctx, topic)
}

// Topic first gives the broker those partitions that its controller has put on the leader endpoint alone.
func (b *localBroker) Topic(ctx context.Context, name string) (broker.TopicInfo, error) {
	info, err := b.Admin.Topic(ctx, name)
	if err != nil || !info.Misplaced {
		return info, err
	}
	if err := b.endpoint.Release(ctx, name); err != nil {
		return info, err
	}
	return b.Admin.Topic(ctx, name)
}

// Topics is Topic for all topics.
func (b *localBroker) Topics(ctx context.Context) ([]broker.TopicInfo, error) {
	all, err := b.Admin.Topics(ctx)
	var misplaced []string
	for _, info := range all {
		if info.Misplaced {
			misplaced = append(misplaced, info.Name)
		}
	}
	if len(misplaced) == 0 {
		return all, err
	}
	if err := b.endpoint.Release(ctx, misplaced...); err != nil {
		return nil, err
	}
	return b.Admin.Topics(ctx)
}

// replicaBroker is the local broker for the topics of the catalog.
type replicaBroker struct{ *localBroker }

// CreateTopic implements topics.Broker.
func (b replicaBroker) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	isFollowed, err := b.endpoint.IsFollowed(ctx)
	if err != nil {
		return broker.TopicInfo{}, err
	}
	if isFollowed {
		return b.CreateFollowedTopic(ctx, name, partitions, config)
	}
	return b.Admin.CreateTopic(ctx, name, partitions, config)
}

// endpointOfLanes implements apply.LeaderEndpoint.
type endpointOfLanes struct{ *leaderendpoint.Endpoint }

func (e endpointOfLanes) Open(ctx context.Context, p broker.Partition, wake chan<- struct{}) (apply.FollowerSession, error) {
	session, err := e.Endpoint.Open(ctx, p, wake)
	if session == nil {
		return nil, err
	}
	return session, nil
}

// switchLanes moves the lanes away from Produce requests whenever the broker has begun to follow.
func (n *Node) switchLanes(ctx context.Context) {
	for state := range watch.Changes(ctx, n.broker.endpoint.State().Changed) {
		if state.Active {
			n.applier.SwitchToFetching(ctx)
		}
	}
}
