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

// Online migration between protocols. The first consumer-protocol member upgrades a classic group: the generation becomes the
// epoch, and each member keeps every partition that it may own. classicmembers.go then serves the classic members. When only they
// are left and have reached their targets, the group is downgraded: the epoch becomes a generation again.

// convert upgrades a classic group to a modernGroup, commits that, and then serves the heartbeat.
func (c *Coordinator) convert(g *group, h *EpochHeartbeat) *refusal {
	refuse := func(why string) *refusal {
		return refused(kerr.GroupIDNotFound, "Cannot upgrade classic group %s to a consumer group, because %s. Stop its members first.", g.name, why)
	}
	switch most := c.settings().ConsumerMaxSize; {
	case !c.settings().BothProtocols:
		return refuse("not every node is upgraded")
	case g.protocolType != consumerProtocol:
		return refuse("its members are not consumers")
	case len(g.order) > most || len(g.order) == most && (h.InstanceID == nil || g.static[*h.InstanceID] == ""):
		return refuse("it would have more members than group.consumer.max.size")
	}
	u := &consumers.UpdateMembers{Term: c.term, Group: g.name, Of: consumers.FromClassic, Epochs: newModernGroup(g.generation).Epochs}
	var ok bool
	if u.Changed, ok = g.asEpochMembers(c.latestTopics(), u.Epochs.Group); !ok {
		return refuse("a custom assignor is in use")
	}
	cmd := fsm.Binary(u)
	if !c.fits(cmd) {
		return refuse("its members have more than raft.max_entry_bytes")
	}
	held := 0
	for i := range u.Changed {
		held += len(u.Changed[i].SinceEpoch)
	}
	if r := c.noRoomFor(g.name, held, true); r != nil {
		return r
	}
	c.assigned.Add(int64(held)) // other groups must not take the room while this is in flight
	c.proposeFor(g, cmd, func(fsm.Result) {
		c.assigned.Add(-int64(held))
		g.dropClassic()
		g.useEpochs(consumerType{})
		g.epochs.wanted = held
		c.applyUpdate(g, u)
		if r := c.handleEpochHeartbeat(g, h); r != nil {
			h.refuse(r)
		}
	}, h.refuseNotCoordinator)
	return nil
}

// asEpochMembers converts the classic members, or reports false if a subscription or assignment cannot be converted. A member may
// own both its committed assignment and the partitions that it reported in JoinGroup: cooperative members revoke later.
func (g *group) asEpochMembers(topics *Topics, epoch int32) (all []consumers.EpochMember, ok bool) {
	taken, claimedIn := make(map[fsm.TP]bool), make(map[fsm.TP]int32)
	var generations []int32
	take := func(tp fsm.TP) bool {
		free := !taken[tp]
		taken[tp] = true
		return free
	}
	for _, m := range g.order {
		s, errS := subscriptionOf(m.Protocols)
		a, errA := kafkawire.ReadAssignment(m.assignment)
		if errS != nil || errA != nil || len(a.UserData) > 0 {
			return nil, false
		}
		assigned := filter(topics.partitions(a.Topics), take)
		all = append(all, consumers.EpochMember{ID: m.ID, Instance: m.Instance, ClientID: m.ClientID, ClientHost: m.ClientHost,
			RebalanceMs: m.RebalanceMs, Topics: slices.Compact(slices.Sorted(slices.Values(s.Topics))),
			Classic: &consumers.Classic{SessionMs: m.SessionMs, Protocols: m.Protocols},
			Epoch:   epoch, Previous: epoch, Assigned: assigned, Target: assigned, Revoking: topics.ownedIn(s)})
		generations = append(generations, max(s.Generation, 0))
		for _, tp := range all[len(all)-1].Revoking {
			claimedIn[tp] = max(claimedIn[tp], s.Generation)
		}
	}
	for i := range all {
		m := &all[i]
		m.Revoking = filter(m.Revoking, func(tp fsm.TP) bool { return generations[i] == claimedIn[tp] && take(tp) }) // an older claim is stale
		m.SinceEpoch = slices.Repeat([]int32{epoch}, len(m.Assigned)+len(m.Revoking))
	}
	return all, true
}

// subscriptionOf parses a member's first protocol, and adds the owned partitions of its other protocols: an eager protocol lists
// none, although the member may be running a cooperative one.
func subscriptionOf(offered []consumers.OfferedProtocol) (*kmsg.ConsumerMemberMetadata, error) {
	s, err := kafkawire.ReadSubscription(offered[0].Metadata)
	for _, p := range offered[1:] {
		if other, err := kafkawire.ReadSubscription(p.Metadata); err == nil {
			s.OwnedPartitions, s.Generation = append(s.OwnedPartitions, other.OwnedPartitions...), max(s.Generation, other.Generation)
		}
	}
	return s, err
}

// dropClassic forgets the generation. Members that wait for it join again.
func (g *group) dropClassic() {
	g.joinTimer.stop()
	g.syncTimer.stop()
	for id := range g.pendingIDs {
		g.dropID(id)
	}
	for _, m := range g.order {
		m.respondToJoin(kerr.RebalanceInProgress.Code)
		m.respondToSync(kerr.RebalanceInProgress.Code)
		g.remove(m)
	}
	g.purgeRemoved()
	g.state = empty
}

// resumeClassic downgrades the group if all members are classic and in the current epoch, so that no commit is rejected. The new
// generation has no leader; a rebalance follows to choose one.
func (c *Coordinator) resumeClassic(g *group) {
	e := g.epochs
	if g.proposing || e.classic < e.size() || e.state(c.topics) != "Stable" {
		return
	}
	a := &consumers.ResumeGeneration{BeginGeneration: consumers.BeginGeneration{Term: c.term, Group: g.name, Number: e.Group}}
	for _, id := range slices.Sorted(maps.Keys(e.members)) {
		m := e.members[id]
		if m.step.isSet() { // its SyncGroup names a protocol that the generation may not have
			return
		}
		a.Roster.Members = append(a.Roster.Members, consumers.GroupMember{ID: id, Instance: m.Instance, ClientID: m.ClientID, ClientHost: m.ClientHost,
			SessionMs: m.Classic.SessionMs, RebalanceMs: m.RebalanceMs, Protocols: m.Classic.Protocols})
		a.Assignments = append(a.Assignments, c.latestTopics().assignmentOf(&m.EpochMember))
	}
	a.Roster.ProtocolType = consumerProtocol
	a.Roster.Protocol, _ = e.commonProtocol(a.Roster.Members[0].Protocols)
	if cmd := fsm.Binary(a); c.fits(cmd) {
		c.propose(g, cmd, func() {
			e.end()
			c.stopCounting(e)
			g.epochs = nil
			c.loadGeneration(g, a.Number, a.Roster, a.Assignments)
		})
	}
}

// partitions returns the named partitions that exist, sorted.
func (t *Topics) partitions(named []kmsg.ConsumerMemberAssignmentTopic) (all []fsm.TP) {
	for _, one := range named {
		topic := t.ByName[one.Topic]
		for _, p := range one.Partitions {
			if p >= 0 && p < topic.Partitions {
				all = append(all, fsm.TP{Topic: topic.Number, Partition: p})
			}
		}
	}
	return union(all, nil)
}

// ownedIn returns the partitions that a joining member owns, never nil. With an eager assignor it owns none.
func (t *Topics) ownedIn(s *kmsg.ConsumerMemberMetadata) []fsm.TP {
	var named []kmsg.ConsumerMemberAssignmentTopic
	for _, one := range s.OwnedPartitions {
		named = append(named, kmsg.ConsumerMemberAssignmentTopic(one))
	}
	return append([]fsm.TP{}, t.partitions(named)...)
}

// assignmentOf encodes a classic member's partitions, in the version of its subscription.
func (t *Topics) assignmentOf(m *consumers.EpochMember) []byte {
	a := kmsg.ConsumerMemberAssignment{Version: kafkawire.ConsumerVersion(m.Classic.Protocols[0].Metadata)}
	for _, one := range t.show(m.Assigned).TopicPartitions {
		a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: one.Topic, Partitions: one.Partitions})
	}
	return a.AppendTo(nil)
}
