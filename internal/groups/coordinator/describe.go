package coordinator

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
)

// Describe returns a classic group and its members for DescribeGroups. It returns false if the group does not exist.
func (c *Coordinator) Describe(name string) (d kmsg.DescribeGroupsResponseGroup, ok bool) {
	d = kmsg.NewDescribeGroupsResponseGroup()
	d.Group = name
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.lookUpGroup(name)
	if g == nil {
		return d, false
	}
	if g.modern.size() > 0 || g.typeName() != consumerProtocol { // as in Kafka, modern groups have their own APIs
		d.State = "Dead"
		return d, true
	}
	d.State, d.ProtocolType = g.state.String(), g.protocolType
	if g.state == stable {
		d.Protocol = g.protocol
	}
	for _, m := range g.memberList {
		one := kmsg.NewDescribeGroupsResponseGroupMember()
		one.MemberID, one.ClientID, one.ClientHost, one.MemberAssignment = m.ID, m.ClientID, m.ClientHost, m.assignment
		one.InstanceID = nullable(m.Instance)
		if g.state == stable {
			one.ProtocolMetadata = m.metadata(g.protocol)
		}
		d.Members = append(d.Members, one)
	}
	return d, true
}

// List returns the groups of all types, with their states.
func (c *Coordinator) List() []kmsg.ListGroupsResponseGroup {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loadShareGroups()
	topics := c.latestTopics()
	all := make([]kmsg.ListGroupsResponseGroup, 0, len(c.groups))
	for name, g := range c.groups {
		one := kmsg.NewListGroupsResponseGroup()
		one.Group, one.ProtocolType, one.GroupState, one.GroupType = name, g.protocolType, g.state.String(), "classic"
		if g.modern != nil {
			one.GroupState, one.GroupType = g.modern.state(topics), g.typeName()
		}
		all = append(all, one)
	}
	return all
}

// The values of MemberType in a ConsumerGroupDescribe response.
const (
	memberTypeClassic  = 0
	memberTypeConsumer = 1
)

// DescribeConsumer returns a group that uses the consumer protocol. It returns false for any other group.
func (c *Coordinator) DescribeConsumer(name string) (kmsg.ConsumerGroupDescribeResponseGroup, bool) {
	return c.describeModernGroup(name, consumerProtocol)
}

func (c *Coordinator) describeModernGroup(name, typeName string) (d kmsg.ConsumerGroupDescribeResponseGroup, ok bool) {
	d = kmsg.NewConsumerGroupDescribeResponseGroup()
	d.Group = name
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.lookUpGroup(name)
	if g == nil || g.modern == nil || g.typeName() != typeName {
		return d, false
	}
	modern, topics := g.modern, c.latestTopics()
	all := modern.sortedMembers()
	for _, m := range all {
		one := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		one.MemberID, one.MemberEpoch, one.ClientID, one.ClientHost = m.ID, m.Epoch, m.ClientID, m.ClientHost
		one.MemberType = memberTypeConsumer
		if m.Classic != nil {
			one.MemberType = memberTypeClassic
		}
		one.SubscribedTopics, one.SubscribedTopicRegex = m.Topics, kmsg.StringPtr(m.Pattern)
		one.InstanceID, one.RackID = nullable(m.Instance), nullable(m.Rack)
		one.Assignment, one.TargetAssignment = topics.describeAssignment(m.Assigned), topics.describeAssignment(m.Target)
		d.Members = append(d.Members, one)
	}
	d.State, d.AssignorName = modern.state(topics), preferredAssignor(all)
	d.Epoch, d.AssignmentEpoch = modern.GroupEpoch, modern.AssignmentEpoch
	return d, true
}

// describeAssignment groups sorted partitions by topic, and adds each topic's name and id.
func (t *Topics) describeAssignment(partitions []fsm.TP) kmsg.Assignment {
	a := kmsg.NewAssignment()
	for _, tp := range partitions {
		name, ok := t.names[tp.Topic]
		if !ok { // the topic was deleted
			continue
		}
		if n := len(a.TopicPartitions); n == 0 || a.TopicPartitions[n-1].Topic != name {
			one := kmsg.NewAssignmentTopicPartition()
			one.TopicID, one.Topic = t.kafkaID(tp.Topic), name
			a.TopicPartitions = append(a.TopicPartitions, one)
		}
		last := &a.TopicPartitions[len(a.TopicPartitions)-1]
		last.Partitions = append(last.Partitions, tp.Partition)
	}
	return a
}
