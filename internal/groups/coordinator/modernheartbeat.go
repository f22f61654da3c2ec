package coordinator

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/groups/coordinator/streams"
)

// Special values of MemberEpoch.
const (
	joinEpoch        = 0
	leaveEpoch       = -1
	staticLeaveEpoch = -2 // a static member leaves temporarily, and keeps its assignment
)

type refusal struct {
	code    int16
	message string
}

func refusalf(err *kerr.Error, format string, args ...any) *refusal {
	return &refusal{err.Code, fmt.Sprintf(format, args...)}
}

// ModernHeartbeat is a heartbeat to a modern group. All types of groups convert their requests to a ConsumerGroupHeartbeat.
type ModernHeartbeat struct {
	*kmsg.ConsumerGroupHeartbeatRequest
	Client  Client
	Matches *Matches // set by MatchPattern; the caller removes the topics that the member may not read
	Respond func(*kmsg.ConsumerGroupHeartbeatResponse)

	kind    groupType          // the type that the group must have, or is created with
	classic *consumers.Classic // set if the heartbeat was converted from a JoinGroup

	// These fields are set if the heartbeat was converted from a StreamsGroupHeartbeat.
	streams          *streams.Heartbeat
	requestsShutdown bool
	respondStreams   func(*kmsg.StreamsGroupHeartbeatResponse, []kmsg.CreateTopicsRequestTopic)
}

func (h *ModernHeartbeat) refuse(r *refusal) {
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.ErrorCode = r.code
	resp.ErrorMessage = new(r.message)
	h.Respond(resp)
}

func (h *ModernHeartbeat) refuseNotCoordinator() {
	h.refuse(&refusal{kerr.NotCoordinator.Code, "This node is no longer the group coordinator."})
}

// maxShutdownIDBytes limits the stored id of the member that requested a shutdown.
const maxShutdownIDBytes = 200

// updateShutdown records in next the first member that asks a streams application to shut down. The request is cleared when a member joins
// after all have left temporarily. Otherwise restarting static members would be told to shut down for ever.
func (h *ModernHeartbeat) updateShutdown(modern *modernGroup, next *consumers.GroupMetadata) {
	if h.MemberEpoch == joinEpoch && next.ShutdownMemberID != "" && modern.allLeftTemporarily() {
		next.ShutdownMemberID = ""
	}
	if h.requestsShutdown {
		next.ShutdownMemberID = cmp.Or(next.ShutdownMemberID, h.MemberID[:min(len(h.MemberID), maxShutdownIDBytes)])
	}
}

func (h *ModernHeartbeat) validate() *refusal {
	empty := func(s *string) bool { return s != nil && *s == "" }
	invalid := kerr.InvalidRequest
	switch {
	case h.MemberID == "" && (h.Version >= 1 || h.MemberEpoch > joinEpoch || h.MemberEpoch == leaveEpoch):
		return refusalf(invalid, "MemberId can't be empty.")
	case !validGroupID(h.Group):
		return refusalf(invalid, "GroupId can't be empty, or longer than %d bytes.", consumers.MaxGroupID)
	case empty(h.InstanceID):
		return refusalf(invalid, "InstanceId can't be empty.")
	case empty(h.RackID):
		return refusalf(invalid, "RackId can't be empty.")
	case h.MemberEpoch == joinEpoch && h.RebalanceTimeoutMillis == -1:
		return refusalf(invalid, "RebalanceTimeoutMs must be provided in first request.")
	case h.MemberEpoch == joinEpoch && (h.Topics == nil || len(h.Topics) > 0):
		return refusalf(invalid, "TopicPartitions must be empty when (re-)joining.")
	case h.MemberEpoch == joinEpoch && h.SubscribedTopicNames == nil && h.SubscribedTopicRegex == nil:
		return refusalf(invalid, "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
	case h.MemberEpoch == staticLeaveEpoch && h.InstanceID == nil:
		return refusalf(invalid, "InstanceId can't be null.")
	case h.MemberEpoch < staticLeaveEpoch:
		return refusalf(invalid, "MemberEpoch is invalid.")
	case h.ServerAssignor != nil && *h.ServerAssignor != uniformAssignor && *h.ServerAssignor != rangeAssignor:
		return refusalf(kerr.UnsupportedAssignor, "ServerAssignor %s is not supported. Supported assignors: %s, %s.", *h.ServerAssignor,
			uniformAssignor, rangeAssignor)
	}
	return nil
}

// ModernHeartbeat handles a heartbeat to a modern group. It commits any change before it responds.
func (c *Coordinator) ModernHeartbeat(h *ModernHeartbeat) {
	if r := h.validate(); r != nil {
		h.refuse(r)
		return
	}
	if h.kind == nil {
		h.kind = consumerType{}
	}
	if h.MemberID == "" { // in version 0, the coordinator generates the member id
		h.MemberID = newUUID()
	}
	c.withGroup(h.Group, func(g *group) {
		if r := c.handleModernHeartbeat(g, h); r != nil {
			h.refuse(r)
		}
	}, h.refuseNotCoordinator)
}

func (c *Coordinator) handleModernHeartbeat(g *group, h *ModernHeartbeat) *refusal {
	if r := c.checkGroupType(g, h); r != nil {
		return r
	}
	switch {
	case h.MemberEpoch != joinEpoch && (g == nil || g.modern == nil):
		return refusalf(kerr.UnknownMemberID, "Group %s has no member %s.", h.Group, h.MemberID)
	case g != nil && g.state != empty:
		return c.upgradeToConsumerGroup(g, h)
	case c.exceedsGroupLimit(g, h.Group):
		return refusalf(kerr.GroupMaxSizeReached, "The cluster has no room for another consumer group: delete unused ones.")
	case g == nil:
		g = c.newGroup(h.Group)
		c.groups[h.Group] = g
	}
	defer c.dropIfUnused(g)
	if g.modern == nil {
		g.makeModern(h.kind)
	}
	owned := g.modern.kind.ownedPartitions(c.latestTopics(), h)
	m, r := g.modern.findMember(h, owned)
	switch {
	case r != nil:
		return r
	case h.MemberEpoch >= joinEpoch && g.modern.GroupEpoch >= maxEpoch:
		return refusalf(kerr.InvalidGroupID, "Group %s has reached the highest group epoch: delete it, or use another group id.", h.Group)
	case m == nil && g.modern.size() >= c.configOf(g).maxSize:
		return refusalf(kerr.GroupMaxSizeReached, "The %s group has reached its maximum capacity of %d members.", g.typeName(),
			c.configOf(g).maxSize)
	case h.MemberEpoch < joinEpoch:
		c.leaveModernGroup(g, m, h)
		return nil
	}
	c.heartbeatMember(g, m, h, owned)
	return nil
}

// findMember returns the heartbeat's member, or nil for a new member. It fences a stale member epoch or a replaced static member.
func (g *modernGroup) findMember(h *ModernHeartbeat, owned []fsm.TP) (*modernMember, *refusal) {
	m := g.members[h.MemberID]
	if h.InstanceID != nil {
		holder := g.members[g.staticMembers[*h.InstanceID]]
		switch {
		case holder == nil && h.MemberEpoch != joinEpoch:
			return nil, refusalf(kerr.UnknownMemberID, "Instance id %s is unknown.", *h.InstanceID)
		case holder != nil && holder.ID != h.MemberID && h.MemberEpoch != joinEpoch:
			return nil, refusalf(kerr.FencedInstanceID, "Static member %s with instance id %s was fenced by member %s.", h.MemberID,
				*h.InstanceID, holder.ID)
		case holder != nil && holder.ID != h.MemberID && !holder.LeftTemporarily && holder.Classic == nil:
			return nil, refusalf(kerr.UnreleasedInstanceID, "Static member %s with instance id %s cannot join the group because "+
				"the instance id is owned by %s member.", h.MemberID, *h.InstanceID, holder.ID)
		}
		m = holder
	}
	if m == nil && h.MemberEpoch != joinEpoch {
		return nil, refusalf(kerr.UnknownMemberID, "Member %s is not a member of group %s.", h.MemberID, h.Group)
	}
	if h.MemberEpoch <= joinEpoch || h.MemberEpoch == m.Epoch && !m.LeftTemporarily {
		return m, nil
	}
	// The member may have missed the response with the newer epoch.
	if !m.LeftTemporarily && h.MemberEpoch == m.PreviousEpoch && h.MemberEpoch < m.Epoch &&
		owned != nil && len(without(owned, m.Assigned)) == 0 {
		return m, nil
	}
	return nil, refusalf(kerr.FencedMemberEpoch, "The %s group member has epoch %d, the group coordinator knows %d. "+
		"The member must abandon all its partitions and rejoin.", g.kind.name(), h.MemberEpoch, m.Epoch)
}

// leaveModernGroup removes a member that leaves. A static member that leaves temporarily stays in the group with its assignment.
func (c *Coordinator) leaveModernGroup(g *group, m *modernMember, h *ModernHeartbeat) {
	respond := func() {
		resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
		resp.MemberID = &h.MemberID
		resp.MemberEpoch = h.MemberEpoch
		h.Respond(resp)
	}
	h.updateShutdown(g.modern, &g.modern.GroupMetadata) // both paths below commit this change
	if h.MemberEpoch == leaveEpoch {
		c.removeModernMembers(g, []string{m.ID}, respond, h.refuseNotCoordinator)
		return
	}
	next := m.ModernMember
	next.LeftTemporarily = true
	next.Revoking = nil
	next.AssignedEpochs = next.AssignedEpochs[:len(next.Assigned)]
	c.commitUpdate(g, &consumers.UpdateMembers{Metadata: g.modern.GroupMetadata, Changed: []consumers.ModernMember{next}}, respond,
		h.refuseNotCoordinator)
}

// commitUpdate commits a change of a modern group's members, applies it in memory, and then calls onCommit. If the proposal fails or the
// coordinator is closed, it calls onClose instead.
func (c *Coordinator) commitUpdate(g *group, u *consumers.UpdateMembers, onCommit, onClose func()) {
	u.Term = c.term
	u.Group = g.name
	g.modern.kind.fillUpdate(g.modern, u)
	c.proposeWithResult(g, fsm.Binary(u), func(fsm.Result) {
		c.applyUpdate(g, u)
		onCommit()
	}, onClose)
}

// checkGroupType refuses a heartbeat if the group has another type. A classic group may become a consumer-protocol group at any time,
// a streams group only while it is empty, and never a share group.
func (c *Coordinator) checkGroupType(g *group, h *ModernHeartbeat) *refusal {
	wanted := h.kind.name()
	matches := false
	switch {
	case g != nil && g.modern != nil:
		matches = g.typeName() == wanted
	case wanted == shareProtocol:
		matches = g == nil && !c.log.HasGroup(h.Group)
	default:
		matches = wanted == consumerProtocol || g == nil || g.state == empty
	}
	if matches {
		return nil
	}
	return refusalf(kerr.GroupIDNotFound, "Group %s is not a %s group.", h.Group, wanted)
}
