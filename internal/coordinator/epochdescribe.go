package coordinator

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// Kafka's types of members.
const (
	classicMember  = 0
	consumerMember = 1
)

// DescribeEpochs returns a consumer group that uses the consumer protocol. It returns false
// for any other.
func (c *Coordinator) DescribeEpochs(name string) (kmsg.ConsumerGroupDescribeResponseGroup, bool) {
	return c.describeEpochs(name, false)
}

func (c *Coordinator) describeEpochs(name string, share bool) (d kmsg.ConsumerGroupDescribeResponseGroup, ok bool) {
	d = kmsg.NewConsumerGroupDescribeResponseGroup()
	d.Group = name
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.lookUp(name)
	if g == nil || g.epochs == nil || g.isShare() != share {
		return d, false
	}
	e, topics := g.epochs, c.latestTopics()
	var all []*consumers.EpochMember
	for _, id := range slices.Sorted(maps.Keys(e.members)) {
		m := &e.members[id].EpochMember
		all = append(all, m)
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
	d.State, d.Epoch, d.AssignmentEpoch, d.AssignorName = e.state(), e.Group, e.Target, assignorOf(all)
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
