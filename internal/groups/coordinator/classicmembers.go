package coordinator

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// This file serves classic members of a consumer-protocol group. JoinGroup reports the partitions that a member owns, and returns the
// member epoch without waiting for other members or naming a leader. SyncGroup returns the member's assignment. Heartbeat tells the
// member when to rejoin.

func (c *Coordinator) joinModernGroup(g *group, j *joinRequest) {
	modern := g.modern
	offered := j.offeredProtocols()
	if _, ok := modern.commonProtocol(offered); !ok || j.ProtocolType != consumerProtocol {
		j.refuse(kerr.InconsistentGroupProtocol.Code, j.MemberID)
		return
	}
	s, err := subscriptionOf(offered)
	m, code := modern.findJoiningMember(j)
	id := j.MemberID
	if id == "" {
		id = newMemberID(j.idPrefix())
	}
	switch {
	case err != nil:
		j.refuse(kerr.InconsistentGroupProtocol.Code, j.MemberID)
	case code != codeNone:
		j.refuse(code, j.MemberID)
	case modern.GroupEpoch >= maxEpoch:
		j.refuse(kerr.InvalidGroupID.Code, j.MemberID)
	case m == nil && modern.size() >= c.configOf(g).maxSize:
		j.refuse(kerr.GroupMaxSizeReached.Code, "")
	case j.MemberID == "" && j.InstanceID == nil && j.Version >= 4:
		j.refuse(kerr.MemberIDRequired.Code, id)
	default:
		c.heartbeatMember(g, m, j.asHeartbeat(modern, id, s), c.latestTopics().ownedPartitions(s))
	}
}

// findJoiningMember returns the member that rejoins, or the static member that is replaced. It returns nil for a new member.
func (g *modernGroup) findJoiningMember(j *joinRequest) (*modernMember, int16) {
	switch {
	case j.InstanceID == nil && g.members[j.MemberID] == nil:
		return nil, codeNone
	case j.InstanceID != nil && j.MemberID == "":
		return g.members[g.staticMembers[*j.InstanceID]], codeNone
	}
	return g.findClassicMember(j.MemberID, j.InstanceID)
}

// asHeartbeat converts a JoinGroup to a ConsumerGroupHeartbeat.
func (j *joinRequest) asHeartbeat(modern *modernGroup, id string, s *kmsg.ConsumerMemberMetadata) *ModernHeartbeat {
	req := &kmsg.ConsumerGroupHeartbeatRequest{Group: j.Group, MemberID: id, InstanceID: j.InstanceID, RackID: s.Rack,
		RebalanceTimeoutMillis: j.rebalanceMs(), SubscribedTopicNames: append([]string{}, s.Topics...),
		SubscribedTopicRegex: new(""), ServerAssignor: new("")}
	h := &ModernHeartbeat{ConsumerGroupHeartbeatRequest: req, Client: j.client, kind: consumerType{},
		classic: &consumers.Classic{SessionMs: j.SessionTimeoutMillis, Protocols: j.offeredProtocols()}}
	h.Respond = func(resp *kmsg.ConsumerGroupHeartbeatResponse) {
		if resp.ErrorCode != codeNone {
			j.refuse(resp.ErrorCode, j.MemberID)
			return
		}
		if m := modern.members[id]; m != nil {
			m.joinSyncTimer.set(ms(m.RebalanceMs))
		}
		r := kmsg.NewPtrJoinGroupResponse()
		r.Generation = resp.MemberEpoch
		r.MemberID = id
		r.ProtocolType = new(consumerProtocol)
		r.Protocol = &h.classic.Protocols[0].Name
		j.respond(r)
	}
	return h
}

// commonProtocol returns the first offered protocol that every classic member supports. Without one, no downgrade could follow.
func (g *modernGroup) commonProtocol(offered []consumers.OfferedProtocol) (string, bool) {
	for _, p := range offered {
		if g.protocolSupport[p.Name] == g.classicCount {
			return p.Name, true
		}
	}
	return "", false
}

// countClassic adds n (1 or -1) to the classic member and protocol counts, if m is a classic member.
func (g *modernGroup) countClassic(m *modernMember, n int) {
	if m.Classic != nil {
		g.classicCount += n
		countSupport(g.protocolSupport, m.Classic.Protocols, n)
	}
}

func (g *modernGroup) findClassicMember(id string, instance *string) (*modernMember, int16) {
	if code := checkInstanceID(g.staticMembers, id, instance); code != codeNone {
		return nil, code
	}
	if m := g.members[id]; m != nil && m.Classic != nil {
		return m, codeNone
	}
	return nil, kerr.UnknownMemberID.Code
}

// validateClassicMember finds a classic member, checks that the generation equals its member epoch, and extends its session.
func (g *modernGroup) validateClassicMember(id string, instance *string, generation int32) (*modernMember, int16) {
	m, code := g.findClassicMember(id, instance)
	switch {
	case code != codeNone:
		return nil, code
	case generation != m.Epoch:
		return nil, kerr.IllegalGeneration.Code
	}
	m.sessionTimer.set(ms(m.Classic.SessionMs))
	return m, codeNone
}

// requestRejoin starts the member's rebalance timeout unless it has started, and returns the error that triggers a rejoin.
func (m *modernMember) requestRejoin() int16 {
	if !m.joinSyncTimer.isSet() {
		m.joinSyncTimer.set(ms(m.RebalanceMs))
	}
	return kerr.RebalanceInProgress.Code
}

func (c *Coordinator) classicHeartbeatToModernGroup(g *group, req *kmsg.HeartbeatRequest) int16 {
	modern := g.modern
	m, code := modern.validateClassicMember(req.MemberID, req.InstanceID, req.Generation)
	if code != codeNone {
		return code
	}
	ownedByOther := func(tp fsm.TP) bool { return !modern.isFree(&m.ModernMember, tp) }
	if m.Epoch < modern.GroupEpoch || len(m.Revoking) > 0 || m.AwaitsPartitions && !slices.ContainsFunc(m.Target, ownedByOther) {
		return m.requestRejoin()
	}
	c.maybeDowngrade(g)
	return codeNone
}

// syncModernGroup handles a classic member's SyncGroup. It checks the quorum first: a deposed coordinator's assignment may be stale.
func (c *Coordinator) syncModernGroup(req *kmsg.SyncGroupRequest, respond func(*kmsg.SyncGroupResponse)) {
	c.log.ConfirmLeadership(func(err error) {
		r := kmsg.NewPtrSyncGroupResponse()
		r.ErrorCode = kerr.NotCoordinator.Code
		c.withGroup(req.Group, func(g *group) {
			if err == nil {
				r.ErrorCode = c.fillSyncResponse(g, req, r)
			}
			respond(r)
		}, func() { respond(r) })
	})
}

func (c *Coordinator) fillSyncResponse(g *group, req *kmsg.SyncGroupRequest, r *kmsg.SyncGroupResponse) int16 {
	if g == nil || g.modern == nil {
		return kerr.RebalanceInProgress.Code
	}
	m, code := g.modern.validateClassicMember(req.MemberID, req.InstanceID, req.Generation)
	if code != codeNone {
		return code
	}
	// A member that joined before the upgrade sends the protocol of its classic generation, which need not be its first choice.
	i := slices.IndexFunc(m.Classic.Protocols, func(p consumers.OfferedProtocol) bool { return !differs(req.Protocol, p.Name) })
	if i < 0 || differs(req.ProtocolType, consumerProtocol) {
		return kerr.InconsistentGroupProtocol.Code
	}
	m.joinSyncTimer.stop()
	if m.Epoch < g.modern.AssignmentEpoch && len(m.Revoking) == 0 {
		return m.requestRejoin()
	}
	r.ProtocolType = new(consumerProtocol)
	r.Protocol = &m.Classic.Protocols[i].Name
	r.MemberAssignment = c.latestTopics().encodeAssignment(&m.ModernMember)
	return codeNone
}

// classicLeaveFromModernGroup handles LeaveGroup. It removes classic members, and any static member that is named by instance id.
func (c *Coordinator) classicLeaveFromModernGroup(g *group, req *kmsg.LeaveGroupRequest, respond func(*kmsg.LeaveGroupResponse),
	onClose func()) {
	modern := g.modern
	r := kmsg.NewPtrLeaveGroupResponse()
	var ids []string
	leave := func(id string, instance *string) (code int16) {
		if instance == nil {
			_, code = modern.findClassicMember(id, nil)
		} else {
			id = cmp.Or(id, modern.staticMembers[*instance])
			code = checkInstanceID(modern.staticMembers, id, instance)
		}
		if code == codeNone {
			ids = append(ids, id)
		}
		return code
	}
	if req.Version < 3 {
		r.ErrorCode = leave(req.MemberID, nil)
	}
	for _, m := range req.Members {
		r.Members = append(r.Members, kmsg.LeaveGroupResponseMember{MemberID: m.MemberID, InstanceID: m.InstanceID,
			ErrorCode: leave(m.MemberID, m.InstanceID)})
	}
	c.removeModernMembers(g, ids, func() { respond(r) }, onClose)
}
