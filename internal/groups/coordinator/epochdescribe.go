package coordinator

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
)

// Kafka's types of members.
const (
	classicMember  = 0
	consumerMember = 1
)

// DescribeConsumer returns a consumer group that uses the consumer protocol. It returns false
// for any other.
func (c *Coordinator) DescribeConsumer(name string) (kmsg.ConsumerGroupDescribeResponseGroup, bool) {
	return c.describeEpochs(name, consumerProtocol)
}

func (c *Coordinator) describeEpochs(name, typeName string) (d kmsg.ConsumerGroupDescribeResponseGroup, ok bool) {
	d = kmsg.NewConsumerGroupDescribeResponseGroup()
	d.Group = name
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.lookUp(name)
	if g == nil || g.epochs == nil || g.typeName() != typeName {
		return d, false
	}
	e, topics := g.epochs, c.latestTopics()
	all := e.sorted()
	for _, m := range all {
		one := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		one.MemberID, one.MemberEpoch, one.ClientID, one.ClientHost, one.MemberType = m.ID, m.Epoch, m.ClientID, m.ClientHost, consumerMember
		if m.Classic != nil {
			one.MemberType = classicMember
		}
		one.SubscribedTopics, one.SubscribedTopicRegex = m.Topics, kmsg.StringPtr(m.Pattern)
		one.InstanceID, one.RackID = nullable(m.Instance), nullable(m.Rack)
		one.Assignment, one.TargetAssignment = topics.show(m.Assigned), topics.show(m.Target)
		d.Members = append(d.Members, one)
	}
	d.State, d.Epoch, d.AssignmentEpoch, d.AssignorName = e.state(topics), e.Group, e.Target, assignorOf(all)
	return d, true
}

// show returns partitions with their topics' names and ids.
func (t *Topics) show(partitions []fsm.TP) kmsg.Assignment {
	a := kmsg.NewAssignment()
	for _, tp := range partitions {
		name, ok := t.names[tp.Topic]
		if !ok { // it was deleted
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
