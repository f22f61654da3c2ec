package coordinator

import "github.com/twmb/franz-go/pkg/kmsg"

// Describe returns a consumer group and its members. It returns false if the group is
// unknown.
func (c *Coordinator) Describe(name string) (d kmsg.DescribeGroupsResponseGroup, ok bool) {
	d = kmsg.NewDescribeGroupsResponseGroup()
	d.Group = name
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.lookUp(name)
	if g == nil {
		return d, false
	}
	if g.epochs.size() > 0 || g.typeName() != consumerProtocol { // as in Kafka: ConsumerGroupDescribe returns its members
		d.State = "Dead"
		return d, true
	}
	d.State, d.ProtocolType = g.state.String(), g.protocolType
	if g.state == stable {
		d.Protocol = g.protocol
	}
	for _, m := range g.order {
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

// List returns all consumer groups with their states.
func (c *Coordinator) List() []kmsg.ListGroupsResponseGroup {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookUpShareGroups()
	topics := c.latestTopics()
	all := make([]kmsg.ListGroupsResponseGroup, 0, len(c.groups))
	for name, g := range c.groups {
		one := kmsg.NewListGroupsResponseGroup()
		one.Group, one.ProtocolType, one.GroupState, one.GroupType = name, g.protocolType, g.state.String(), "classic"
		if g.epochs != nil {
			one.GroupState, one.GroupType = g.epochs.state(topics), g.typeName()
		}
		all = append(all, one)
	}
	return all
}
