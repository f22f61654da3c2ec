package coordinator

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// Client identifies the sender of a request.
type Client struct {
	ID   string
	Host string
}

// joinRequest is a JoinGroup with its client and response callback.
type joinRequest struct {
	*kmsg.JoinGroupRequest
	client  Client
	respond func(*kmsg.JoinGroupResponse)
}

func (j *joinRequest) refuse(code int16, memberID string) {
	r := kmsg.NewPtrJoinGroupResponse()
	r.ErrorCode = code
	r.MemberID = memberID
	r.Generation = -1
	j.respond(r)
}

func (j *joinRequest) idPrefix() string {
	if j.InstanceID != nil {
		return *j.InstanceID
	}
	return j.client.ID
}

func (j *joinRequest) rebalanceMs() int32 {
	if j.Version == 0 || j.RebalanceTimeoutMillis < 0 { // -1 is the protocol's default
		return j.SessionTimeoutMillis
	}
	return j.RebalanceTimeoutMillis
}

// offeredProtocols returns a copy of the request's protocols.
func (j *joinRequest) offeredProtocols() []consumers.OfferedProtocol {
	all := make([]consumers.OfferedProtocol, len(j.Protocols))
	for i, p := range j.Protocols {
		all[i] = consumers.OfferedProtocol{Name: p.Name, Metadata: bytes.Clone(p.Metadata)}
	}
	return all
}

// Join handles JoinGroup. The response may take as long as the group's rebalance timeout.
func (c *Coordinator) Join(req *kmsg.JoinGroupRequest, client Client, respond func(*kmsg.JoinGroupResponse)) {
	j := &joinRequest{req, client, respond}
	session := ms(req.SessionTimeoutMillis)
	switch {
	case !validGroupID(req.Group):
		j.refuse(kerr.InvalidGroupID.Code, req.MemberID)
	case session < c.settings().MinSession || session > c.settings().MaxSession:
		j.refuse(kerr.InvalidSessionTimeout.Code, req.MemberID)
	default:
		c.withGroup(req.Group, func(g *group) { c.join(g, j) }, func() { j.refuse(kerr.NotCoordinator.Code, req.MemberID) })
	}
}

func (c *Coordinator) join(g *group, j *joinRequest) {
	if c.exceedsGroupLimit(g, j.Group) {
		j.refuse(kerr.GroupMaxSizeReached.Code, "")
		return
	}
	if g == nil {
		if j.MemberID != "" {
			j.refuse(kerr.UnknownMemberID.Code, j.MemberID)
			return
		}
		g = c.newGroup(j.Group)
		c.groups[j.Group] = g
	}
	defer c.dropIfUnused(g)
	if g.isShare() || g.typeName() != consumerProtocol && g.modern.size() > 0 {
		j.refuse(kerr.InconsistentGroupProtocol.Code, j.MemberID)
		return
	}
	if g.modern.size() > 0 {
		c.joinModernGroup(g, j)
		return
	}
	g.makeClassic()
	switch {
	case g.generation >= maxEpoch:
		j.refuse(kerr.InvalidGroupID.Code, j.MemberID)
	case !c.hasRoom(g, j.MemberID):
		g.removeID(j.MemberID)
		g.purgeRemoved()
		j.refuse(kerr.GroupMaxSizeReached.Code, "")
	case !c.generationFits(g, j):
		j.refuse(kerr.GroupMaxSizeReached.Code, j.MemberID)
		if g.pendingIDs[j.MemberID] != nil {
			c.dropPendingID(g, j.MemberID)
		}
	case !g.supportsProtocols(j.ProtocolType, j.Protocols):
		j.refuse(kerr.InconsistentGroupProtocol.Code, j.MemberID)
	case j.MemberID != "":
		c.joinExistingMember(g, j)
	default:
		c.joinNewMember(g, j)
	}
}

// hasRoom reports whether group.max.size lets a member join. In preparingRebalance only members that have rejoined count, so an oversized
// group shrinks: the members that rejoin last are refused.
func (c *Coordinator) hasRoom(g *group, id string) bool {
	m := g.members[id]
	switch g.state {
	case empty:
		return true
	case preparingRebalance:
		return m != nil && m.awaitingJoin != nil || g.totals.awaitingJoin < c.settings().MaxSize
	}
	return m != nil || len(g.memberList) < c.settings().MaxSize
}

// joinNewMember handles a JoinGroup without a member id.
func (c *Coordinator) joinNewMember(g *group, j *joinRequest) {
	id := newMemberID(j.idPrefix())
	if j.InstanceID != nil {
		if old := g.members[g.staticMembers[*j.InstanceID]]; old != nil {
			c.replaceStaticMember(g, old, id, j)
			return
		}
	}
	if j.InstanceID != nil || j.Version < 4 {
		c.addMember(g, id, j)
		return
	}
	// Require a member id first (KIP-394), or each abandoned attempt would leave a dead member behind.
	t := c.newTimer(g.name, func(g *group) { c.dropPendingID(g, id) })
	t.set(ms(j.SessionTimeoutMillis))
	g.pendingIDs[id] = t
	c.recordPendingID(recentID{g.name, id})
	j.refuse(kerr.MemberIDRequired.Code, id)
}

func (c *Coordinator) dropPendingID(g *group, id string) {
	g.removeID(id)
	if g.state == preparingRebalance && g.allJoined() {
		c.completeJoinPhase(g)
	}
}

// removeID removes a pending id, or the member with that id. After removing a member, the caller must call purgeRemoved.
func (g *group) removeID(id string) {
	if t := g.pendingIDs[id]; t != nil {
		t.stop()
		delete(g.pendingIDs, id)
	}
	if m := g.members[id]; m != nil {
		g.remove(m)
	}
}

// joinExistingMember handles a JoinGroup with a member id.
func (c *Coordinator) joinExistingMember(g *group, j *joinRequest) {
	if g.pendingIDs[j.MemberID] != nil {
		g.removeID(j.MemberID)
		c.addMember(g, j.MemberID, j)
		return
	}
	m, code := g.findMember(j.MemberID, j.InstanceID)
	changed := m != nil && !m.hasSameProtocols(j.Protocols)
	switch {
	case code != codeNone:
		j.refuse(code, j.MemberID)
	case g.state == empty:
		j.refuse(kerr.UnknownMemberID.Code, j.MemberID)
	case g.state == preparingRebalance, changed, g.state == stable && g.leader == m.ID:
		// The group leader rejoins when a topic's partitions have changed.
		g.updateMember(m, j)
		c.rebalance(g)
	default: // the member missed the response, or nothing has changed
		j.respond(g.joinResponse(m))
	}
}

func (m *classicMember) hasSameProtocols(protocols []kmsg.JoinGroupRequestProtocol) bool {
	return slices.EqualFunc(m.Protocols, protocols, func(a consumers.OfferedProtocol, b kmsg.JoinGroupRequestProtocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
}

// addMember adds a member, which waits for the next generation.
func (c *Coordinator) addMember(g *group, id string, j *joinRequest) {
	m := &classicMember{ID: id, ClientID: j.client.ID, ClientHost: j.client.Host, isNew: true}
	if j.InstanceID != nil {
		m.Instance = *j.InstanceID
	}
	if len(g.memberList) == 0 {
		g.protocolType = j.ProtocolType
	}
	c.insertMember(g, m)
	g.updateMember(m, j)
	g.newMemberAdded = true
	m.sessionTimer.set(newMemberTimeout)
	c.rebalance(g)
}

// updateMember stores the timeouts and protocols of a JoinGroup, and keeps the request waiting for its response.
func (g *group) updateMember(m *classicMember, j *joinRequest) {
	g.addToTotals(m, -1)
	m.SessionMs = j.SessionTimeoutMillis
	m.RebalanceMs = j.rebalanceMs()
	m.Protocols = j.offeredProtocols()
	g.addToTotals(m, 1)
	m.failJoin(kerr.RebalanceInProgress.Code) // fail any earlier JoinGroup, whose connection is gone
	m.awaitingJoin = j.respond
	g.totals.awaitingJoin++
}

// replaceStaticMember replaces a static member with its restarted instance.
func (c *Coordinator) replaceStaticMember(g *group, old *classicMember, id string, j *joinRequest) {
	old.failJoin(kerr.FencedInstanceID.Code)
	old.failSync(kerr.FencedInstanceID.Code)
	next := &classicMember{GroupMember: old.GroupMember, assignment: old.assignment, totals: g.totals}
	next.ID = id
	g.swapMember(c, old, next)
	g.updateMember(next, j)
	next.sessionTimer.set(ms(next.SessionMs))
	if g.state != stable || g.selectProtocol() != g.protocol {
		c.rebalance(g) // rebalance, because the group leader may be assigning partitions to the old id
		return
	}
	cmd := consumers.ReplaceMember{Term: c.term, Group: g.name, Number: g.generation, Old: old.ID, Member: next.GroupMember}
	c.propose(g, fsm.Binary(&cmd), func() {
		r := g.joinResponse(next)
		r.SkipAssignment = j.Version >= 9 && g.leader == id
		if j.Version < 9 && g.leader == id {
			// Older versions have no SkipAssignment. Hide that the member is the leader, or it would compute a needless assignment.
			r.LeaderID = old.ID
			r.Members = nil
		}
		next.completeJoin(r)
	})
}

func (g *group) swapMember(c *Coordinator, old, next *classicMember) {
	old.sessionTimer.stop()
	next.sessionTimer = c.newTimer(g.name, func(g *group) { c.sessionTimeout(g, next.ID) })
	g.memberList[slices.Index(g.memberList, old)] = next
	g.addToTotals(old, -1)
	g.addToTotals(next, 1)
	delete(g.members, old.ID)
	g.members[next.ID] = next
	g.staticMembers[next.Instance] = next.ID
	if g.leader == old.ID {
		g.leader = next.ID
	}
}

// joinResponse returns the JoinGroup response for a member of the current generation.
func (g *group) joinResponse(m *classicMember) *kmsg.JoinGroupResponse {
	r := kmsg.NewPtrJoinGroupResponse()
	r.Generation = g.generation
	r.ProtocolType = new(g.protocolType)
	r.Protocol = new(g.protocol)
	r.LeaderID = g.leader
	r.MemberID = m.ID
	if g.leader != m.ID {
		return r
	}
	for _, o := range g.memberList {
		one := kmsg.NewJoinGroupResponseMember()
		one.MemberID = o.ID
		one.ProtocolMetadata = o.metadata(g.protocol)
		one.InstanceID = nullable(o.Instance)
		r.Members = append(r.Members, one)
	}
	return r
}

// newUUID returns a random UUID, which Kafka uses in member ids.
func newUUID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	b[6] = b[6]&0x0f | 0x40
	b[8] = b[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
