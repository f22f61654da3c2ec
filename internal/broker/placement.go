package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// The controller takes a node's leader endpoint for a broker like any other, and would put some partitions on it alone. While the
// endpoint may be registered, every new partition therefore gets its replicas explicitly.

// FollowerScratchTopic is where a node tests that its broker can follow it. The topic exists from before the leader endpoint
// registers until after it is removed.
const FollowerScratchTopic = ScratchTopic + "-follower"

// uncleanElections lets the broker lead a partition although it is not in the ISR, as after its restart. It is the only real
// replica, so no record is lost.
const uncleanElections = "unclean.leader.election.enable"

// placement assigns the replicas of new partitions. The zero value leaves that to the controller.
type placement struct {
	explicit bool
	brokerID int32
}

func (a *Admin) findPlacement(ctx context.Context) (placement, error) {
	meta, err := requestMetadata(ctx, a.logs.caller, metadataTopics(FollowerScratchTopic))
	if err != nil {
		return placement{}, fmt.Errorf("ask who the broker is: %w", err)
	}
	if listedEndpoint(meta) == nil && !hasTopic(meta, FollowerScratchTopic) {
		return placement{}, nil
	}
	id, err := brokerIDOf(meta)
	return placement{explicit: true, brokerID: id}, err
}

func (p placement) replicas(followed bool) []int32 {
	if followed {
		return []int32{kafkawire.LeaderEndpointID, p.brokerID}
	}
	return []int32{p.brokerID}
}

func (p placement) assignTopic(t *kmsg.CreateTopicsRequestTopic, c topicChange) {
	if !p.explicit || c.partitions < 1 {
		return
	}
	t.NumPartitions = -1
	t.ReplicationFactor = -1
	for partition := range c.partitions {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: partition, Replicas: p.replicas(c.followed)})
	}
	if c.followed {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: uncleanElections, Value: new("true")})
	}
}

func (p placement) ofNewPartitions(c topicChange) []kmsg.CreatePartitionsRequestTopicAssignment {
	if !p.explicit || c.partitions < 1 {
		return nil
	}
	return slices.Repeat([]kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: p.replicas(c.followed)}}, int(c.partitions))
}

// listedEndpoint returns the node's leader endpoint, or nil if it is fenced or not registered. Metadata lists it only on the
// listener between brokers.
func listedEndpoint(meta *kmsg.MetadataResponse) *kmsg.MetadataResponseBroker {
	i := slices.IndexFunc(meta.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == kafkawire.LeaderEndpointID })
	if i < 0 {
		return nil
	}
	return &meta.Brokers[i]
}

func hasTopic(meta *kmsg.MetadataResponse, name string) bool {
	return slices.ContainsFunc(meta.Topics, func(t kmsg.MetadataResponseTopic) bool {
		return t.ErrorCode == 0 && t.Topic != nil && *t.Topic == name
	})
}
