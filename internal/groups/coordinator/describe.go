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
	d.State = g.state.String()
	d.ProtocolType = g.protocolType
	if g.state == stable {
		d.Protocol = g.protocol
	}
	for _, m := range g.memberList {
		one := kmsg.NewDescribeGroupsResponseGroupMember()
		one.MemberID = m.ID
		one.ClientID = m.ClientID
		one.ClientHost = m.ClientHost
		one.MemberAssignment = m.assignment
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
		one.Group = name
		one.ProtocolType = g.protocolType
		one.GroupState = g.state.String()
		one.GroupType = "classic"
		if g.modern != nil {
			one.GroupState = g.modern.state(topics)
			one.GroupType = g.typeName()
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
	modern := g.modern
	topics := c.latestTopics()
	all := modern.sortedMembers()
	for _, m := range all {
		one := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		one.MemberID = m.ID
		one.MemberEpoch = m.Epoch
		one.ClientID = m.ClientID
		one.ClientHost = m.ClientHost
		one.MemberType = memberTypeConsumer
		if m.Classic != nil {
			one.MemberType = memberTypeClassic
		}
		one.SubscribedTopics = m.Topics
		one.SubscribedTopicRegex = new(m.Pattern)
		one.InstanceID = nullable(m.Instance)
		one.RackID = nullable(m.Rack)
		one.Assignment = topics.describeAssignment(m.Assigned)
		one.TargetAssignment = topics.describeAssignment(m.Target)
		d.Members = append(d.Members, one)
	}
	d.State = modern.state(topics)
	d.AssignorName = preferredAssignor(all)
	d.Epoch = modern.GroupEpoch
	d.AssignmentEpoch = modern.AssignmentEpoch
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
			one.TopicID = t.kafkaID(tp.Topic)
			one.Topic = name
			a.TopicPartitions = append(a.TopicPartitions, one)
		}
		last := &a.TopicPartitions[len(a.TopicPartitions)-1]
		last.Partitions = append(last.Partitions, tp.Partition)
	}
	return a
}
