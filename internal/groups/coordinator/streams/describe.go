package streams

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm/consumers"
)

// Describe returns a group's topology and members. As in Kafka, derived partition counts appear only once all topics exist.
func (p *Plan) Describe(members []*consumers.ModernMember) kmsg.StreamsGroupDescribeResponseGroup {
	d := kmsg.NewStreamsGroupDescribeResponseGroup()
	d.Topology = &kmsg.StreamsGroupDescribeResponseGroupTopology{Epoch: p.Epoch,
		Subtopologies: []kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{}}
	internal := func(topics []kmsg.TopicInfo) []kmsg.TopicInfo {
		all := slices.SortedFunc(slices.Values(topics), func(a, b kmsg.TopicInfo) int { return cmp.Compare(a.Topic, b.Topic) })
		for i := 0; i < len(all) && p.Ready(); i++ {
			all[i] = p.withPartitionCount(all[i])
		}
		return all
	}
	for i := range p.subtopologies {
		s := &p.subtopologies[i]
		d.Topology.Subtopologies = append(d.Topology.Subtopologies, kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{
			SubtopologyID: s.SubtopologyID, SourceTopics: slices.Sorted(slices.Values(s.SourceTopics)),
			RepartitionSinkTopics:   slices.Sorted(slices.Values(s.RepartitionSinkTopics)),
			RepartitionSourceTopics: internal(s.RepartitionSourceTopics), StateChangelogTopics: internal(s.StateChangelogTopics)})
	}
	for _, m := range members {
		d.Members = append(d.Members, p.describeMember(m))
	}
	return d
}

// staticLeaveEpoch is the member epoch that Kafka shows for a static member that has left temporarily.
const staticLeaveEpoch = -2

func (t *Topology) describeMember(m *consumers.ModernMember) kmsg.StreamsGroupDescribeResponseGroupMember {
	d := kmsg.StreamsGroupDescribeResponseGroupMember{MemberID: m.ID, MemberEpoch: m.Epoch, ClientID: m.ClientID, ClientHost: m.ClientHost,
		TopologyEpoch: m.Streams.TopologyEpoch, ProcessID: m.Streams.Process, Assignment: t.toAssignment(m.Assigned),
		TargetAssignment: t.toAssignment(m.Target)}
	if m.Instance != "" {
		d.InstanceID = new(m.Instance)
	}
	if m.LeftTemporarily {
		d.MemberEpoch = staticLeaveEpoch
	}
	if m.Rack != "" {
		d.RackID = new(m.Rack)
	}
	if at := m.Streams.Endpoint; at.Host != "" {
		d.UserEndpoint = &kmsg.StreamsGroupDescribeResponseGroupMemberUserEndpoint{Host: at.Host, Port: at.Port}
	}
	for _, tag := range m.Streams.Tags {
		d.ClientTags = append(d.ClientTags, kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{Key: tag.Key, Value: tag.Value})
	}
	return d
}
