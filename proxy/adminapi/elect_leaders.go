package adminapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

const uncleanElection = 1

// ElectLeaders 0 to 2.
//
// The nodes elect leaders and move leadership to the preferred leader automatically, so this request starts no election.
// Deviation from Kafka: any partition with a leader gets ELECTION_NOT_NEEDED, even if the leader is not the preferred one.
func electLeaders(r *client.Request, req *kmsg.ElectLeadersRequest) (kmsg.Response, error) {
	denied, err := r.Denied(r.May().AlterCluster(r.Context))
	if err != nil {
		return nil, err
	}
	if denied == nil && (req.ElectionType < 0 || req.ElectionType > uncleanElection) {
		denied = proxy.Errorf(kerr.InvalidRequest, "Unknown election type %d", req.ElectionType)
	}
	if denied != nil {
		return client.Refuse(req, denied), nil
	}
	v := r.ViewWith(client.PartitionsOf(req))
	all := req.Topics == nil
	if all {
		for _, name := range slices.Sorted(slices.Values(v.Topics.Names())) {
			t := kmsg.ElectLeadersRequestTopic{Topic: name}
			for i := range v.Topics.Named(name).Partitions {
				t.Partitions = append(t.Partitions, int32(i))
			}
			req.Topics = append(req.Topics, t)
		}
	}
	resp := kmsg.NewPtrElectLeadersResponse()
	client.Outline(resp, req)
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			p.ErrorCode, p.ErrorMessage = electionProblem(v, t.Topic, p.Partition, req.ElectionType).Wire()
		}
		if all { // as in Kafka, without those that need no election
			t.Partitions = slices.DeleteFunc(t.Partitions, func(p kmsg.ElectLeadersResponseTopicPartition) bool {
				return p.ErrorCode == kerr.ElectionNotNeeded.Code
			})
		}
	}
	return resp, nil
}

// shownPartition finds a partition by the name of its topic.
func shownPartition(v *proxy.View, topic string, partition int32) (*proxy.Partition, *proxy.KafkaError) {
	t := v.Topics.Named(topic)
	if t == nil || !t.Has(partition) && !v.CatalogReady {
		return nil, v.MissingTopic(topic)
	}
	if !t.Has(partition) {
		return nil, proxy.Errorf(kerr.UnknownTopicOrPartition, "topic %s has no partition %d", topic, partition)
	}
	return &t.Partitions[partition], nil
}

// electionProblem says why a partition gets no other leader now
// (ReplicationControlManager.electLeader).
func electionProblem(v *proxy.View, topic string, partition int32, kind int8) *proxy.KafkaError {
	p, wrong := shownPartition(v, topic, partition)
	switch {
	case wrong != nil:
		return wrong
	case p.ShownLeader() >= 0:
		return proxy.Errorf(kerr.ElectionNotNeeded, "the partition has a leader; the nodes move it to the preferred one by themselves")
	case kind == uncleanElection:
		return proxy.Errorf(kerr.EligibleLeadersNotAvailable, "no node can lead the partition now; the nodes elect a leader as soon as a majority is up")
	}
	return proxy.Errorf(kerr.PreferredLeaderNotAvailable, "no node can lead the partition now; the nodes elect a leader as soon as a majority is up")
}
