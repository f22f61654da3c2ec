package coordinator

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// Sync responds to a SyncGroup when the assignments are committed.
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
		if g != nil && g.epochs.size() > 0 {
			c.syncInEpochs(req, respond)
			return
		}
		if g == nil || g.state == empty {
			refuse(kerr.UnknownMemberID.Code)
			return
		}
		m, code := g.find(req.MemberID, req.InstanceID)
		switch {
		case code != codeNone:
			refuse(code)
		case req.Generation != g.generation:
			refuse(kerr.IllegalGeneration.Code)
		case differs(req.ProtocolType, g.protocolType) || differs(req.Protocol, g.protocol):
			refuse(kerr.InconsistentGroupProtocol.Code)
		case g.state == joining:
			refuse(kerr.RebalanceInProgress.Code)
		default:
			m.respondToSync(kerr.RebalanceInProgress.Code) // an earlier request, whose connection is gone
			m.sync, m.unsynced = respond, false
			c.sync(g, m, req)
		}
	}, func() { refuse(kerr.NotCoordinator.Code) })
}

// differs says whether a member names a protocol other than the group's.
func differs(named *string, ours string) bool { return named != nil && *named != ours }

// sync returns a member's assignment, or waits for the group leader's SyncGroup.
func (c *Coordinator) sync(g *group, m *member, req *kmsg.SyncGroupRequest) {
	switch {
	case g.state == stable:
		c.confirm(g, m)
	case g.leader == m.ID:
		c.assign(g, req)
	}
}

// confirm responds from memory, after a quorum check: a deposed coordinator would return a stale assignment.
func (c *Coordinator) confirm(g *group, m *member) {
	generation := g.generation
	c.log.Confirm(func(err error) {
		c.withGroup(g.name, func(g *group) {
			switch {
			case err != nil:
				m.respondToSync(kerr.NotCoordinator.Code)
			case g != nil && g.generation == generation && g.state == stable:
				m.synced(g.assignmentOf(m))
				m.session.set(ms(m.SessionMs))
			}
		}, func() {})
	})
}

// assign commits the assignments from the group leader's SyncGroup.
func (c *Coordinator) assign(g *group, req *kmsg.SyncGroupRequest) {
	given := make(map[string][]byte, len(req.GroupAssignment))
	for _, a := range req.GroupAssignment {
		given[a.MemberID] = bytes.Clone(a.MemberAssignment)
	}
	next := consumers.AssignGeneration{Term: c.term, Group: g.name, Number: g.generation}
	for _, m := range g.order {
		next.Assignments = append(next.Assignments, given[m.ID])
	}
	cmd := fsm.Binary(&next)
	if !c.fits(cmd) || c.CatalogFull() && cmd.Size() > bytesWhenFull { // as in Kafka
		leader := g.members[g.leader]
		leader.respondToSync(kerr.UnknownServerError.Code)
		leader.session.set(ms(leader.SessionMs))
		c.startJoining(g)
		return
	}
	c.propose(g, cmd, func() {
		g.state = stable
		for _, m := range g.order {
			m.assignment = given[m.ID]
			if m.sync != nil {
				m.synced(g.assignmentOf(m))
				m.session.set(ms(m.SessionMs))
			}
		}
	})
}

func (g *group) assignmentOf(m *member) *kmsg.SyncGroupResponse {
	r := kmsg.NewPtrSyncGroupResponse()
	r.ProtocolType, r.Protocol, r.MemberAssignment = kmsg.StringPtr(g.protocolType), kmsg.StringPtr(g.protocol), m.assignment
	return r
}
