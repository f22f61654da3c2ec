package coordinator

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Heartbeat extends a member's session and returns the error code of the response. It does not wait for proposals.
func (c *Coordinator) Heartbeat(req *kmsg.HeartbeatRequest) int16 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return kerr.NotCoordinator.Code
	}
	if req.Group == "" {
		return kerr.InvalidGroupID.Code
	}
	g := c.groups[req.Group]
	if g == nil {
		return kerr.UnknownMemberID.Code
	}
	if g.epochs.size() > 0 {
		return c.heartbeatInEpochs(g, req)
	}
	m, code := g.find(req.MemberID, req.InstanceID)
	switch {
	case code != codeNone:
		return code
	case req.Generation != g.generation:
		return kerr.IllegalGeneration.Code
	}
	m.session.set(ms(m.SessionMs))
	if g.state == joining {
		return kerr.RebalanceInProgress.Code
	}
	return codeNone
}

// Leave removes members from a consumer group. They ask for it themselves, or an
// administrator does.
func (c *Coordinator) Leave(req *kmsg.LeaveGroupRequest, respond func(*kmsg.LeaveGroupResponse)) {
	refuse := func(code int16) {
		r := kmsg.NewPtrLeaveGroupResponse()
		r.ErrorCode = code
		respond(r)
	}
	if req.Group == "" {
		refuse(kerr.InvalidGroupID.Code)
		return
	}
	c.withGroup(req.Group, func(g *group) {
		if g == nil { // it has no members
			g = c.newGroup(req.Group)
		}
		if g.epochs.size() > 0 {
			c.leaveModernGroup(g, req, respond, func() { refuse(kerr.NotCoordinator.Code) })
			return
		}
		r := kmsg.NewPtrLeaveGroupResponse()
		if req.Version < 3 {
			r.ErrorCode = g.leave(req.MemberID, nil)
		}
		left := req.Version < 3 && r.ErrorCode == codeNone
		for _, m := range req.Members {
			one := kmsg.NewLeaveGroupResponseMember()
			one.MemberID, one.InstanceID = m.MemberID, m.InstanceID
			one.ErrorCode = g.leave(m.MemberID, m.InstanceID)
			left = left || one.ErrorCode == codeNone
			r.Members = append(r.Members, one)
		}
		g.purgeRemoved()
		respond(r)
		if left && g.state != empty {
			c.rebalance(g)
		}
		c.dropUnused(g)
	}, func() { refuse(kerr.NotCoordinator.Code) })
}

// leave removes a member. An administrator may name a static one without its id.
func (g *group) leave(id string, instance *string) int16 {
	if id == "" && instance != nil {
		id = g.static[*instance]
	}
	if g.pendingIDs[id] == nil {
		if _, code := g.find(id, instance); code != codeNone {
			return code
		}
	}
	g.dropID(id)
	return codeNone
}
