package coordinator

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// Classic members in a consumer-protocol group. JoinGroup reports the partitions that a member owns and returns at once, with its
// epoch and no leader. SyncGroup returns its assignment. Heartbeat tells it when to rejoin.

func (c *Coordinator) joinEpochs(g *group, j *joinRequest) {
	e, offered := g.epochs, j.offered()
	if _, ok := e.commonProtocol(offered); !ok || j.ProtocolType != consumerProtocol || !c.settings().BothProtocols {
		j.refuse(kerr.InconsistentGroupProtocol.Code, j.MemberID)
		return
	}
	s, err := subscriptionOf(offered)
	m, code := e.joining(j)
	id := j.MemberID
	if id == "" {
		id = newMemberID(j.idPrefix())
	}
	switch {
	case err != nil:
		j.refuse(kerr.InconsistentGroupProtocol.Code, j.MemberID)
	case code != codeNone:
		j.refuse(code, j.MemberID)
	case e.Group >= lastEpoch:
		j.refuse(kerr.InvalidGroupID.Code, j.MemberID)
	case m == nil && e.size() >= c.timingOf(g).maxSize:
		j.refuse(kerr.GroupMaxSizeReached.Code, "")
	case j.MemberID == "" && j.InstanceID == nil && j.Version >= 4:
		j.refuse(kerr.MemberIDRequired.Code, id)
	default:
		c.advance(g, m, j.asHeartbeat(e, id, s), c.latestTopics().ownedIn(s))
	}
}

// joining returns the member that joins or is replaced, nil for a new one.
func (g *modernGroup) joining(j *joinRequest) (*epochMember, int16) {
	switch {
	case j.InstanceID == nil && g.members[j.MemberID] == nil:
		return nil, codeNone
	case j.InstanceID != nil && j.MemberID == "":
		return g.members[g.static[*j.InstanceID]], codeNone
	}
	return g.findClassic(j.MemberID, j.InstanceID)
}

// asHeartbeat converts a JoinGroup to a ConsumerGroupHeartbeat.
func (j *joinRequest) asHeartbeat(e *modernGroup, id string, s *kmsg.ConsumerMemberMetadata) *EpochHeartbeat {
	req := &kmsg.ConsumerGroupHeartbeatRequest{Group: j.Group, MemberID: id, InstanceID: j.InstanceID, RackID: s.Rack, RebalanceTimeoutMillis: j.rebalanceMs(),
		SubscribedTopicNames: append([]string{}, s.Topics...), SubscribedTopicRegex: new(""), ServerAssignor: new("")}
	h := &EpochHeartbeat{ConsumerGroupHeartbeatRequest: req, Client: j.client, kind: consumerType{}, classic: &consumers.Classic{SessionMs: j.SessionTimeoutMillis, Protocols: j.offered()}}
	h.Respond = func(resp *kmsg.ConsumerGroupHeartbeatResponse) {
		if resp.ErrorCode != codeNone {
			j.refuse(resp.ErrorCode, j.MemberID)
			return
		}
		if m := e.members[id]; m != nil {
			m.step.set(ms(m.RebalanceMs))
		}
		r := kmsg.NewPtrJoinGroupResponse()
		r.Generation, r.MemberID, r.ProtocolType, r.Protocol = resp.MemberEpoch, id, new(consumerProtocol), &h.classic.Protocols[0].Name
		j.respond(r)
	}
	return h
}

// commonProtocol returns the first offered protocol that every classic member supports. A downgrade to classic needs one.
func (g *modernGroup) commonProtocol(offered []consumers.OfferedProtocol) (string, bool) {
	for _, p := range offered {
		if g.supporters[p.Name] == g.classic {
			return p.Name, true
		}
	}
	return "", false
}

// countClassic adds n (1 or -1) to the classic member and protocol counts, if m is a classic member.
func (g *modernGroup) countClassic(m *epochMember, n int) {
	if m.Classic != nil {
		g.classic += n
		countSupport(g.supporters, m.Classic.Protocols, n)
	}
}

func (g *modernGroup) findClassic(id string, instance *string) (*epochMember, int16) {
	if code := fenced(g.static, id, instance); code != codeNone {
		return nil, code
	}
	if m := g.members[id]; m != nil && m.Classic != nil {
		return m, codeNone
	}
	return nil, kerr.UnknownMemberID.Code
}

// inEpoch is findClassic for a request that names a generation. It extends the member's session.
func (g *modernGroup) inEpoch(id string, instance *string, generation int32) (*epochMember, int16) {
	m, code := g.findClassic(id, instance)
	switch {
	case code != codeNone:
		return nil, code
	case generation != m.Epoch:
		return nil, kerr.IllegalGeneration.Code
	}
	m.session.set(ms(m.Classic.SessionMs))
	return m, codeNone
}

// mustJoin starts the member's rebalance timeout, and returns the error that makes it rejoin.
func (m *epochMember) mustJoin() int16 {
	if !m.step.isSet() {
		m.step.set(ms(m.RebalanceMs))
	}
	return kerr.RebalanceInProgress.Code
}

func (c *Coordinator) heartbeatInEpochs(g *group, req *kmsg.HeartbeatRequest) int16 {
	e := g.epochs
	m, code := e.inEpoch(req.MemberID, req.InstanceID, req.Generation)
	if code != codeNone {
		return code
	}
	held := func(tp fsm.TP) bool { return !e.isFree(&m.EpochMember, tp) }
	if m.Epoch < e.Group || len(m.Revoking) > 0 || m.Waits && !slices.ContainsFunc(m.Target, held) {
		return m.mustJoin()
	}
	c.resumeClassic(g)
	return codeNone
}

// syncInEpochs responds from memory, after a quorum check: a deposed coordinator would return a stale assignment.
func (c *Coordinator) syncInEpochs(req *kmsg.SyncGroupRequest, respond func(*kmsg.SyncGroupResponse)) {
	c.log.Confirm(func(err error) {
		r := kmsg.NewPtrSyncGroupResponse()
		r.ErrorCode = kerr.NotCoordinator.Code
		c.withGroup(req.Group, func(g *group) {
			if err == nil {
				r.ErrorCode = c.fillAssignment(g, req, r)
			}
			respond(r)
		}, func() { respond(r) })
	})
}

func (c *Coordinator) fillAssignment(g *group, req *kmsg.SyncGroupRequest, r *kmsg.SyncGroupResponse) int16 {
	if g == nil || g.epochs == nil {
		return kerr.RebalanceInProgress.Code
	}
	m, code := g.epochs.inEpoch(req.MemberID, req.InstanceID, req.Generation)
	if code != codeNone {
		return code
	}
	// A member that joined before the conversion names its generation's protocol.
	i := slices.IndexFunc(m.Classic.Protocols, func(p consumers.OfferedProtocol) bool { return !differs(req.Protocol, p.Name) })
	if i < 0 || differs(req.ProtocolType, consumerProtocol) {
		return kerr.InconsistentGroupProtocol.Code
	}
	m.step.stop()
	if m.Epoch < g.epochs.Target && len(m.Revoking) == 0 {
		return m.mustJoin()
	}
	r.ProtocolType, r.Protocol, r.MemberAssignment = new(consumerProtocol), &m.Classic.Protocols[i].Name, c.latestTopics().assignmentOf(&m.EpochMember)
	return codeNone
}

// leaveModernGroup removes classic members that leave, and static members that an administrator names.
func (c *Coordinator) leaveModernGroup(g *group, req *kmsg.LeaveGroupRequest, respond func(*kmsg.LeaveGroupResponse), ended func()) {
	e, r := g.epochs, kmsg.NewPtrLeaveGroupResponse()
	var ids []string
	leave := func(id string, instance *string) (code int16) {
		if instance == nil {
			_, code = e.findClassic(id, nil)
		} else {
			id = cmp.Or(id, e.static[*instance])
			code = fenced(e.static, id, instance)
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
		r.Members = append(r.Members, kmsg.LeaveGroupResponseMember{MemberID: m.MemberID, InstanceID: m.InstanceID, ErrorCode: leave(m.MemberID, m.InstanceID)})
	}
	c.removeEpochMembers(g, ids, func() { respond(r) }, ended)
}
