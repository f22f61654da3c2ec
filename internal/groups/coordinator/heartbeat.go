package coordinator

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Heartbeat extends a classic member's session, and returns the response's error code. It does not wait for proposals.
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
	if g.modern.size() > 0 {
		return c.classicHeartbeatToModernGroup(g, req)
	}
	m, code := g.validateMember(req.MemberID, req.InstanceID, req.Generation)
	if code != codeNone {
		return code
	}
	m.sessionTimer.set(ms(m.SessionMs))
	if g.state == preparingRebalance {
		return kerr.RebalanceInProgress.Code
	}
	return codeNone
}

// Leave handles LeaveGroup, which either the member itself or an administrator sends.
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
		if g == nil { // treat an unknown group as an empty one
			g = c.newGroup(req.Group)
		}
		if g.modern.size() > 0 {
			c.classicLeaveFromModernGroup(g, req, respond, func() { refuse(kerr.NotCoordinator.Code) })
			return
		}
		r := kmsg.NewPtrLeaveGroupResponse()
		if req.Version < 3 {
			r.ErrorCode = g.leave(req.MemberID, nil)
		}
		left := req.Version < 3 && r.ErrorCode == codeNone
		for _, m := range req.Members {
			one := kmsg.NewLeaveGroupResponseMember()
			one.MemberID = m.MemberID
			one.InstanceID = m.InstanceID
			one.ErrorCode = g.leave(m.MemberID, m.InstanceID)
			left = left || one.ErrorCode == codeNone
			r.Members = append(r.Members, one)
		}
		g.purgeRemoved()
		respond(r)
		if left && g.state != empty {
			c.rebalance(g)
		}
		c.dropIfUnused(g)
	}, func() { refuse(kerr.NotCoordinator.Code) })
}

// leave removes a member. An administrator may name a static member by its instance id alone.
func (g *group) leave(id string, instance *string) int16 {
	if id == "" && instance != nil {
		id = g.staticMembers[*instance]
	}
	if g.pendingIDs[id] == nil {
		if _, code := g.findMember(id, instance); code != codeNone {
			return code
		}
	}
	g.removeID(id)
	return codeNone
}
