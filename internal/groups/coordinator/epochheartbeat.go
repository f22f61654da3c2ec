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

// Members of the consumer protocol use ConsumerGroupHeartbeat to join and leave, to report
// their partitions and to get their assignments.

// Special values of MemberEpoch.
const (
	epochJoins   = 0
	epochLeaves  = -1
	epochReturns = -2 // a static member leaves and will return
)

type refusal struct {
	code    int16
	message string
}

func refused(err *kerr.Error, format string, args ...any) *refusal {
	return &refusal{err.Code, fmt.Sprintf(format, args...)}
}

// EpochHeartbeat is a heartbeat of the consumer protocol, a share group or a streams group, with its context.
type EpochHeartbeat struct {
	*kmsg.ConsumerGroupHeartbeatRequest
	Client  Client
	Matches *Matches // from Match, without topics that the member may not read
	Respond func(*kmsg.ConsumerGroupHeartbeatResponse)

	kind    groupType          // the type that the group must have, or gets
	classic *consumers.Classic // set if it was converted from a JoinGroup

	// Set if it was converted from a StreamsGroupHeartbeat.
	streams        *streams.Heartbeat
	shutdown       bool
	respondStreams func(*kmsg.StreamsGroupHeartbeatResponse, []kmsg.CreateTopicsRequestTopic)
}

func (h *EpochHeartbeat) refuse(r *refusal) {
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.ErrorCode, resp.ErrorMessage = r.code, kmsg.StringPtr(r.message)
	h.Respond(resp)
}

func (h *EpochHeartbeat) refuseNotCoordinator() {
	h.refuse(&refusal{kerr.NotCoordinator.Code, "Another node coordinates."})
}

// maxShutdownIDBytes is the most bytes stored of the id of a member that requests a shutdown.
const maxShutdownIDBytes = 200

// updateShutdown notes in next the first member that asks all others to stop. The request ends when a member joins after all
// have stopped: static members that are restarted in time would otherwise be told to stop for ever.
func (h *EpochHeartbeat) updateShutdown(e *modernGroup, next *consumers.Epochs) {
	if h.MemberEpoch == epochJoins && next.Shutdown != "" && e.allAway() {
		next.Shutdown = ""
	}
	if h.shutdown {
		next.Shutdown = cmp.Or(next.Shutdown, h.MemberID[:min(len(h.MemberID), maxShutdownIDBytes)])
	}
}

func (h *EpochHeartbeat) invalid() *refusal {
	empty := func(s *string) bool { return s != nil && *s == "" }
	invalid := kerr.InvalidRequest
	switch {
	case h.MemberID == "" && (h.Version >= 1 || h.MemberEpoch > epochJoins || h.MemberEpoch == epochLeaves):
		return refused(invalid, "MemberId can't be empty.")
	case !validGroup(h.Group):
		return refused(invalid, "GroupId can't be empty, or longer than %d bytes.", consumers.MaxGroupID)
	case empty(h.InstanceID):
		return refused(invalid, "InstanceId can't be empty.")
	case empty(h.RackID):
		return refused(invalid, "RackId can't be empty.")
	case h.MemberEpoch == epochJoins && h.RebalanceTimeoutMillis == -1:
		return refused(invalid, "RebalanceTimeoutMs must be provided in first request.")
	case h.MemberEpoch == epochJoins && (h.Topics == nil || len(h.Topics) > 0):
		return refused(invalid, "TopicPartitions must be empty when (re-)joining.")
	case h.MemberEpoch == epochJoins && h.SubscribedTopicNames == nil && h.SubscribedTopicRegex == nil:
		return refused(invalid, "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
	case h.MemberEpoch == epochReturns && h.InstanceID == nil:
		return refused(invalid, "InstanceId can't be null.")
	case h.MemberEpoch < epochReturns:
		return refused(invalid, "MemberEpoch is invalid.")
	case h.ServerAssignor != nil && *h.ServerAssignor != uniformAssignor && *h.ServerAssignor != rangeAssignor:
		return refused(kerr.UnsupportedAssignor, "ServerAssignor %s is not supported. Supported assignors: %s, %s.", *h.ServerAssignor, uniformAssignor, rangeAssignor)
	}
	return nil
}

// EpochHeartbeat handles a heartbeat. If the heartbeat changes something, the change is committed first.
func (c *Coordinator) EpochHeartbeat(h *EpochHeartbeat) {
	if r := h.invalid(); r != nil {
		h.refuse(r)
		return
	}
	if h.kind == nil {
		h.kind = consumerType{}
	}
	if h.MemberID == "" { // in version 0 the coordinator creates the ids
		h.MemberID = newUUID()
	}
	c.withGroup(h.Group, func(g *group) {
		if r := c.handleEpochHeartbeat(g, h); r != nil {
			h.refuse(r)
		}
	}, h.refuseNotCoordinator)
}

func (c *Coordinator) handleEpochHeartbeat(g *group, h *EpochHeartbeat) *refusal {
	if r := c.otherType(g, h); r != nil {
		return r
	}
	switch {
	case h.MemberEpoch != epochJoins && (g == nil || g.epochs == nil):
		return refused(kerr.UnknownMemberID, "Group %s has no member %s.", h.Group, h.MemberID)
	case g != nil && g.state != empty:
		return c.convert(g, h)
	case c.exceedsGroupLimit(g, h.Group):
		return refused(kerr.GroupMaxSizeReached, "The cluster has no room for another consumer group: delete unused ones.")
	case g == nil:
		g = c.newGroup(h.Group)
		c.groups[h.Group] = g
	}
	defer c.dropUnused(g)
	if g.epochs == nil {
		g.useEpochs(h.kind)
	}
	owned := g.epochs.kind.owned(c.latestTopics(), h)
	m, r := g.epochs.find(h, owned)
	switch {
	case r != nil:
		return r
	case h.MemberEpoch >= epochJoins && g.epochs.Group >= lastEpoch:
		return refused(kerr.InvalidGroupID, "Group %s has used up its epochs: delete it, or use another name.", h.Group)
	case m == nil && g.epochs.size() >= c.timingOf(g).maxSize:
		return refused(kerr.GroupMaxSizeReached, "The %s group has reached its maximum capacity of %d members.", g.typeName(), c.timingOf(g).maxSize)
	case h.MemberEpoch < epochJoins:
		c.leaveEpochs(g, m, h)
		return nil
	}
	c.advance(g, m, h, owned)
	return nil
}

// find returns the member that sent a heartbeat, nil for a new one.
func (g *modernGroup) find(h *EpochHeartbeat, owned []fsm.TP) (*epochMember, *refusal) {
	m := g.members[h.MemberID]
	if h.InstanceID != nil {
		now := g.members[g.static[*h.InstanceID]]
		switch {
		case now == nil && h.MemberEpoch != epochJoins:
			return nil, refused(kerr.UnknownMemberID, "Instance id %s is unknown.", *h.InstanceID)
		case now != nil && now.ID != h.MemberID && h.MemberEpoch != epochJoins:
			return nil, refused(kerr.FencedInstanceID, "Static member %s with instance id %s was fenced by member %s.", h.MemberID, *h.InstanceID, now.ID)
		case now != nil && now.ID != h.MemberID && !now.Away && now.Classic == nil:
			return nil, refused(kerr.UnreleasedInstanceID, "Static member %s with instance id %s cannot join the group because the instance id is owned by %s member.", h.MemberID, *h.InstanceID, now.ID)
		}
		m = now
	}
	if m == nil && h.MemberEpoch != epochJoins {
		return nil, refused(kerr.UnknownMemberID, "Member %s is not a member of group %s.", h.MemberID, h.Group)
	}
	if h.MemberEpoch <= epochJoins || h.MemberEpoch == m.Epoch && !m.Away {
		return m, nil
	}
	// The member may have missed the response with the newer epoch.
	if !m.Away && h.MemberEpoch == m.Previous && h.MemberEpoch < m.Epoch && owned != nil && len(without(owned, m.Assigned)) == 0 {
		return m, nil
	}
	return nil, refused(kerr.FencedMemberEpoch, "The %s group member has epoch %d, the group coordinator knows %d. "+
		"The member must abandon all its partitions and rejoin.", g.kind.name(), h.MemberEpoch, m.Epoch)
}

// leaveEpochs removes a member that leaves. A static member that will return stays.
func (c *Coordinator) leaveEpochs(g *group, m *epochMember, h *EpochHeartbeat) {
	respond := func() {
		resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
		resp.MemberID, resp.MemberEpoch = &h.MemberID, h.MemberEpoch
		h.Respond(resp)
	}
	h.updateShutdown(g.epochs, &g.epochs.Epochs) // either update commits it
	if h.MemberEpoch == epochLeaves {
		c.removeEpochMembers(g, []string{m.ID}, respond, h.refuseNotCoordinator)
		return
	}
	away := m.EpochMember
	away.Away, away.Revoking, away.SinceEpoch = true, nil, away.SinceEpoch[:len(away.Assigned)]
	c.update(g, &consumers.UpdateMembers{Epochs: g.epochs.Epochs, Changed: []consumers.EpochMember{away}}, respond, h.refuseNotCoordinator)
}

// update commits a change of members and applies it.
func (c *Coordinator) update(g *group, u *consumers.UpdateMembers, then, ended func()) {
	u.Term, u.Group = c.term, g.name
	g.epochs.kind.mark(g.epochs, u)
	c.proposeFor(g, fsm.Binary(u), func(fsm.Result) {
		c.applyUpdate(g, u)
		then()
	}, ended)
}

// otherType rejects a heartbeat if the name belongs to another type of group. A classic group may become a consumer group at any
// time, a streams group only while empty, and never a share group.
func (c *Coordinator) otherType(g *group, h *EpochHeartbeat) *refusal {
	wanted, fits := h.kind.name(), false
	switch {
	case g != nil && g.epochs != nil:
		fits = g.typeName() == wanted
	case wanted == shareProtocol:
		fits = g == nil && !c.log.HasGroup(h.Group)
	default:
		fits = wanted == consumerProtocol || g == nil || g.state == empty
	}
	if fits {
		return nil
	}
	return refused(kerr.GroupIDNotFound, "Group %s is not a %s group.", h.Group, wanted)
}
