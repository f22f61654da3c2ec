package coordinator

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// Sync handles SyncGroup. It responds once the assignments are committed.
func (c *Coordinator) Sync(req *kmsg.SyncGroupRequest, respond func(*kmsg.SyncGroupResponse)) {
	refuse := func(code int16) {
		r := kmsg.NewPtrSyncGroupResponse()
		r.ErrorCode = code
		respond(r)
	}
	if req.Group == "" {
		refuse(kerr.InvalidGroupID.Code)
		return
	}
	if req.Version >= 5 && (req.ProtocolType == nil || req.Protocol == nil) {
		refuse(kerr.InconsistentGroupProtocol.Code)
		return
	}
	c.withGroup(req.Group, func(g *group) {
		if g != nil && g.modern.size() > 0 {
			c.syncModernGroup(req, respond)
			return
		}
		if g == nil || g.state == empty {
			refuse(kerr.UnknownMemberID.Code)
			return
		}
		m, code := g.validateMember(req.MemberID, req.InstanceID, req.Generation)
		switch {
		case code != codeNone:
			refuse(code)
		case differs(req.ProtocolType, g.protocolType) || differs(req.Protocol, g.protocol):
			refuse(kerr.InconsistentGroupProtocol.Code)
		case g.state == preparingRebalance:
			refuse(kerr.RebalanceInProgress.Code)
		default:
			m.failSync(kerr.RebalanceInProgress.Code) // fail any earlier SyncGroup, whose connection is gone
			m.awaitingSync = respond
			m.pendingSync = false
			if g.state == stable {
				c.syncStableGroup(g, m)
			} else if g.leader == m.ID { // the other members wait for the group leader's assignments
				c.commitAssignments(g, req)
			}
		}
	}, func() { refuse(kerr.NotCoordinator.Code) })
}

// differs reports whether an optional field of a request is set, and differs from the group's value.
func differs(requested *string, actual string) bool { return requested != nil && *requested != actual }

// syncStableGroup sends the stored assignment after a quorum check, because a deposed coordinator's assignment may be stale.
func (c *Coordinator) syncStableGroup(g *group, m *classicMember) {
	generation := g.generation
	c.log.ConfirmLeadership(func(err error) {
		c.withGroup(g.name, func(g *group) {
			switch {
			case err != nil:
				m.failSync(kerr.NotCoordinator.Code)
			case g != nil && g.generation == generation && g.state == stable:
				m.completeSync(g.syncResponse(m))
				m.sessionTimer.set(ms(m.SessionMs))
			}
		}, func() {})
	})
}

// commitAssignments commits the assignments from the group leader's SyncGroup.
func (c *Coordinator) commitAssignments(g *group, req *kmsg.SyncGroupRequest) {
	assignments := make(map[string][]byte, len(req.GroupAssignment))
	for _, a := range req.GroupAssignment {
		assignments[a.MemberID] = bytes.Clone(a.MemberAssignment)
	}
	next := consumers.AssignGeneration{Term: c.term, Group: g.name, Number: g.generation}
	for _, m := range g.memberList {
		next.Assignments = append(next.Assignments, assignments[m.ID])
	}
	cmd := fsm.Binary(&next)
	if !c.fitsInEntry(cmd) || c.CatalogFull() && cmd.Size() > maxBytesWhenFull { // Kafka fails in the same way
		leader := g.members[g.leader]
		leader.failSync(kerr.UnknownServerError.Code)
		leader.sessionTimer.set(ms(leader.SessionMs))
		c.prepareRebalance(g)
		return
	}
	c.propose(g, cmd, func() {
		g.state = stable
		for _, m := range g.memberList {
			m.assignment = assignments[m.ID]
			if m.awaitingSync != nil {
				m.completeSync(g.syncResponse(m))
				m.sessionTimer.set(ms(m.SessionMs))
			}
		}
	})
}

func (g *group) syncResponse(m *classicMember) *kmsg.SyncGroupResponse {
	r := kmsg.NewPtrSyncGroupResponse()
	r.ProtocolType = new(g.protocolType)
	r.Protocol = new(g.protocol)
	r.MemberAssignment = m.assignment
	return r
}
