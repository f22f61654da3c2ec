package coordinator

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/kafkawire"
)

// upgradeToConsumerGroup commits the upgrade of a classic group to the consumer protocol, and then handles the heartbeat.
func (c *Coordinator) upgradeToConsumerGroup(g *group, h *ModernHeartbeat) *refusal {
	refuse := func(why string) *refusal {
		return refusalf(kerr.GroupIDNotFound, "Cannot upgrade classic group %s to a consumer group, because %s. Stop its members first.",
			g.name, why)
	}
	switch maxSize := c.settings().ConsumerMaxSize; {
	case g.protocolType != consumerProtocol:
		return refuse("its members are not consumers")
	case len(g.memberList) > maxSize || len(g.memberList) == maxSize && (h.InstanceID == nil || g.staticMembers[*h.InstanceID] == ""):
		return refuse("it would have more members than group.consumer.max.size")
	}
	u := &consumers.UpdateMembers{Term: c.term, Group: g.name, Type: consumers.ClassicGroupUpgrade,
		Metadata: newModernGroup(g.generation).GroupMetadata}
	var ok bool
	if u.Changed, ok = g.toModernMembers(c.latestTopics(), u.Metadata.GroupEpoch); !ok {
		return refuse("a custom assignor is in use")
	}
	cmd := fsm.Binary(u)
	if !c.fitsInEntry(cmd) {
		return refuse("its members' metadata would exceed raft.max_entry_bytes")
	}
	owned := 0
	for i := range u.Changed {
		owned += len(u.Changed[i].AssignedEpochs)
	}
	if r := c.checkAssignmentLimit(g.name, owned, true); r != nil {
		return r
	}
	c.totalReserved.Add(int64(owned)) // reserve the partitions while the proposal is in flight
	c.proposeWithResult(g, cmd, func(fsm.Result) {
		c.totalReserved.Add(-int64(owned))
		g.clearClassicState()
		g.makeModern(consumerType{})
		g.modern.targetCount = owned
		c.applyUpdate(g, u)
		if r := c.handleModernHeartbeat(g, h); r != nil {
			h.refuse(r)
		}
	}, h.refuseNotCoordinator)
	return nil
}

// toModernMembers converts the classic members, or returns false if a subscription or assignment cannot be converted. A member may own
// both its committed assignment and the partitions that it reported in JoinGroup, because a cooperative member keeps its partitions until
// after SyncGroup. If several members report the same partition, only a report from the newest generation counts.
func (g *group) toModernMembers(topics *Topics, epoch int32) (all []consumers.ModernMember, ok bool) {
	taken := make(map[fsm.TP]bool)
	newestGeneration := make(map[fsm.TP]int32)
	var generations []int32
	take := func(tp fsm.TP) bool {
		free := !taken[tp]
		taken[tp] = true
		return free
	}
	for _, m := range g.memberList {
		s, errS := subscriptionOf(m.Protocols)
		a, errA := kafkawire.ReadAssignment(m.assignment)
		if errS != nil || errA != nil || len(a.UserData) > 0 {
			return nil, false
		}
		assigned := filter(topics.existingPartitions(a.Topics), take)
		all = append(all, consumers.ModernMember{ID: m.ID, Instance: m.Instance, ClientID: m.ClientID, ClientHost: m.ClientHost,
			RebalanceMs: m.RebalanceMs, Topics: slices.Compact(slices.Sorted(slices.Values(s.Topics))),
			Classic: &consumers.Classic{SessionMs: m.SessionMs, Protocols: m.Protocols},
			Epoch:   epoch, PreviousEpoch: epoch, Assigned: assigned, Target: assigned, Revoking: topics.ownedPartitions(s)})
		generations = append(generations, max(s.Generation, 0))
		for _, tp := range all[len(all)-1].Revoking {
			newestGeneration[tp] = max(newestGeneration[tp], s.Generation)
		}
	}
	for i := range all {
		m := &all[i]
		m.Revoking = filter(m.Revoking, func(tp fsm.TP) bool { return generations[i] == newestGeneration[tp] && take(tp) })
		m.AssignedEpochs = slices.Repeat([]int32{epoch}, len(m.Assigned)+len(m.Revoking))
	}
	return all, true
}

// subscriptionOf parses a member's first protocol, and adds the owned partitions of its other protocols. The first may be an eager
// protocol, which lists no owned partitions, while the member is using a cooperative one.
func subscriptionOf(offered []consumers.OfferedProtocol) (*kmsg.ConsumerMemberMetadata, error) {
	s, err := kafkawire.ReadSubscription(offered[0].Metadata)
	for _, p := range offered[1:] {
		if other, err := kafkawire.ReadSubscription(p.Metadata); err == nil {
			s.OwnedPartitions = append(s.OwnedPartitions, other.OwnedPartitions...)
			s.Generation = max(s.Generation, other.Generation)
		}
	}
	return s, err
}

// clearClassicState removes all classic members. Their waiting requests fail with REBALANCE_IN_PROGRESS, so they rejoin.
func (g *group) clearClassicState() {
	g.joinTimer.stop()
	g.syncTimer.stop()
	for id := range g.pendingIDs {
		g.removeID(id)
	}
	for _, m := range g.memberList {
		m.failJoin(kerr.RebalanceInProgress.Code)
		m.failSync(kerr.RebalanceInProgress.Code)
		g.remove(m)
	}
	g.purgeRemoved()
	g.state = empty
}

// maybeDowngrade makes the group classic again if all members are classic and have reached the group epoch. That epoch becomes the
// generation, so offset commits stay valid. The generation has no leader, so a rebalance follows to choose one.
func (c *Coordinator) maybeDowngrade(g *group) {
	modern := g.modern
	if g.isProposing || modern.classicCount < modern.size() || modern.state(c.topics) != "Stable" {
		return
	}
	resume := &consumers.ResumeGeneration{Term: c.term, Group: g.name, Number: modern.GroupEpoch}
	for _, id := range slices.Sorted(maps.Keys(modern.members)) {
		m := modern.members[id]
		if m.joinSyncTimer.isSet() { // the member has yet to sync, and may name a protocol other than the generation's
			return
		}
		resume.Roster.Members = append(resume.Roster.Members, consumers.GroupMember{ID: id, Instance: m.Instance, ClientID: m.ClientID,
			ClientHost: m.ClientHost, SessionMs: m.Classic.SessionMs, RebalanceMs: m.RebalanceMs, Protocols: m.Classic.Protocols})
		resume.Assignments = append(resume.Assignments, c.latestTopics().encodeAssignment(&m.ModernMember))
	}
	resume.Roster.ProtocolType = consumerProtocol
	resume.Roster.Protocol, _ = modern.commonProtocol(resume.Roster.Members[0].Protocols)
	if cmd := fsm.Binary(resume); c.fitsInEntry(cmd) {
		c.propose(g, cmd, func() {
			modern.stopTimers()
			c.releaseReservation(modern)
			g.modern = nil
			c.loadGeneration(g, resume.Number, resume.Roster, resume.Assignments)
		})
	}
}

// existingPartitions returns those of the listed partitions that exist, sorted.
func (t *Topics) existingPartitions(named []kmsg.ConsumerMemberAssignmentTopic) (all []fsm.TP) {
	for _, one := range named {
		topic := t.ByName[one.Topic]
		for _, p := range one.Partitions {
			if p >= 0 && p < topic.Partitions {
				all = append(all, fsm.TP{Topic: topic.CatalogID, Partition: p})
			}
		}
	}
	return union(all, nil)
}

// ownedPartitions returns what a subscription reports as owned, and never nil. A member with an eager assignor reports no partitions.
func (t *Topics) ownedPartitions(s *kmsg.ConsumerMemberMetadata) []fsm.TP {
	var named []kmsg.ConsumerMemberAssignmentTopic
	for _, one := range s.OwnedPartitions {
		named = append(named, kmsg.ConsumerMemberAssignmentTopic(one))
	}
	return append([]fsm.TP{}, t.existingPartitions(named)...)
}

// encodeAssignment encodes a classic member's partitions, in the version of its subscription.
func (t *Topics) encodeAssignment(m *consumers.ModernMember) []byte {
	a := kmsg.ConsumerMemberAssignment{Version: kafkawire.ConsumerVersion(m.Classic.Protocols[0].Metadata)}
	for _, one := range t.describeAssignment(m.Assigned).TopicPartitions {
		a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: one.Topic, Partitions: one.Partitions})
	}
	return a.AppendTo(nil)
}
