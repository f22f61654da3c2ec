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
	r.ErrorCode, r.MemberID, r.Generation = code, memberID, -1
	j.respond(r)
}

// idPrefix returns how the id of a new member begins.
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

// offered returns a copy of the request's protocols.
func (j *joinRequest) offered() []consumers.OfferedProtocol {
	all := make([]consumers.OfferedProtocol, len(j.Protocols))
	for i, p := range j.Protocols {
		all[i] = consumers.OfferedProtocol{Name: p.Name, Metadata: bytes.Clone(p.Metadata)}
	}
	return all
}

// Join handles a JoinGroup. That may take as long as the member's rebalance timeout.
func (c *Coordinator) Join(req *kmsg.JoinGroupRequest, client Client, respond func(*kmsg.JoinGroupResponse)) {
	j := &joinRequest{req, client, respond}
	session := ms(req.SessionTimeoutMillis)
	switch {
	case !validGroup(req.Group):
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
	defer c.dropUnused(g)
	if g.isShare() || g.typeName() != consumerProtocol && g.epochs.size() > 0 {
		j.refuse(kerr.InconsistentGroupProtocol.Code, j.MemberID)
		return
	}
	if g.epochs.size() > 0 {
		c.joinEpochs(g, j)
		return
	}
	g.toClassic()
	switch {
	case g.generation >= lastEpoch:
		j.refuse(kerr.InvalidGroupID.Code, j.MemberID)
	case !c.hasRoom(g, j.MemberID):
		g.dropID(j.MemberID)
		g.purgeRemoved()
		j.refuse(kerr.GroupMaxSizeReached.Code, "")
	case !c.rosterFits(g, j):
		j.refuse(kerr.GroupMaxSizeReached.Code, j.MemberID)
		if g.pendingIDs[j.MemberID] != nil {
			c.dropPendingID(g, j.MemberID)
		}
	case !g.supports(j.ProtocolType, j.Protocols):
		j.refuse(kerr.InconsistentGroupProtocol.Code, j.MemberID)
	case j.MemberID != "":
		c.joinKnown(g, j)
	case j.ownsPartitionsFromBeforeRecovery(g):
		j.refuse(kerr.IllegalGeneration.Code, "")
	default:
		c.joinNew(g, j)
	}
}

// ownsPartitionsFromBeforeRecovery reports whether a new member would continue at positions that a recovery has made invalid.
//
// Kafka's own consumer gives up its partitions when it learns that its member id is unknown. The cooperative consumers of
// franz-go and librdkafka can keep them, and would then skip new records. Both give them up at ILLEGAL_GENERATION.
func (j *joinRequest) ownsPartitionsFromBeforeRecovery(g *group) bool {
	if j.ProtocolType != consumerProtocol {
		return false
	}
	s, err := subscriptionOf(j.offered())
	return err == nil && len(s.OwnedPartitions) > 0 && consumers.PrecedesRecovery(s.Generation, g.generation)
}

// hasRoom says whether a member may join. During a join phase only members that have joined
// count, so that the last ones are refused if there are too many.
func (c *Coordinator) hasRoom(g *group, id string) bool {
	m := g.members[id]
	switch g.state {
	case empty:
		return true
	case joining:
		return m != nil && m.join != nil || g.sums.joined < c.settings().MaxSize
	}
	return m != nil || len(g.order) < c.settings().MaxSize
}

// joinNew handles a member without an id.
func (c *Coordinator) joinNew(g *group, j *joinRequest) {
	id := newMemberID(j.idPrefix())
	if j.InstanceID != nil {
		if old := g.members[g.static[*j.InstanceID]]; old != nil {
			c.replace(g, old, id, j)
			return
		}
	}
	if j.InstanceID != nil || j.Version < 4 {
		c.addMember(g, id, j)
		return
	}
	// Require a member id first (KIP-394), or each abandoned attempt would leave a dead member behind.
	a := c.newAlarm(g.name, func(g *group) { c.dropPendingID(g, id) })
	a.set(ms(j.SessionTimeoutMillis))
	g.pendingIDs[id] = a
	c.notePendingID(recentID{g.name, id})
	j.refuse(kerr.MemberIDRequired.Code, id)
}

// dropPendingID drops an id that was handed out and not used.
func (c *Coordinator) dropPendingID(g *group, id string) {
	g.dropID(id)
	if g.state == joining && g.allJoined() {
		c.endJoinPhase(g)
	}
}

// dropID drops an id, with its member if there is one. Then purgeRemoved must follow.
func (g *group) dropID(id string) {
	if a := g.pendingIDs[id]; a != nil {
		a.stop()
		delete(g.pendingIDs, id)
	}
	if m := g.members[id]; m != nil {
		g.remove(m)
	}
}

// joinKnown handles a member with an id.
func (c *Coordinator) joinKnown(g *group, j *joinRequest) {
	if g.pendingIDs[j.MemberID] != nil {
		g.dropID(j.MemberID)
		c.addMember(g, j.MemberID, j)
		return
	}
	m, code := g.find(j.MemberID, j.InstanceID)
	changed := m != nil && !m.offers(j.Protocols)
	switch {
	case code != codeNone:
		j.refuse(code, j.MemberID)
	case g.state == empty:
		j.refuse(kerr.UnknownMemberID.Code, j.MemberID)
	case g.state == joining, changed, g.state == stable && g.leader == m.ID:
		// The group leader rejoins when a topic's partitions have changed.
		g.update(m, j)
		c.rebalance(g)
	default: // it missed the response, or nothing changed
		j.respond(g.joinResponse(m))
	}
}

func (m *member) offers(protocols []kmsg.JoinGroupRequestProtocol) bool {
	return slices.EqualFunc(m.Protocols, protocols, func(a consumers.OfferedProtocol, b kmsg.JoinGroupRequestProtocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
}

// addMember adds a member, which waits for the next generation.
func (c *Coordinator) addMember(g *group, id string, j *joinRequest) {
	m := &member{GroupMember: consumers.GroupMember{ID: id, ClientID: j.client.ID, ClientHost: j.client.Host}, isNew: true}
	if j.InstanceID != nil {
		m.Instance = *j.InstanceID
	}
	if len(g.order) == 0 {
		g.protocolType = j.ProtocolType
	}
	c.add(g, m)
	g.update(m, j)
	g.grew = true
	m.session.set(newMemberTimeout)
	c.rebalance(g)
}

// update stores the fields of a member's request. The member waits for the next generation.
func (g *group) update(m *member, j *joinRequest) {
	g.count(m, -1)
	m.SessionMs, m.RebalanceMs = j.SessionTimeoutMillis, j.rebalanceMs()
	m.Protocols = j.offered()
	g.count(m, 1)
	m.respondToJoin(kerr.RebalanceInProgress.Code) // an earlier request, whose connection is gone
	m.join = j.respond
	g.sums.joined++
}

// replace replaces a static member with its restarted instance.
func (c *Coordinator) replace(g *group, old *member, id string, j *joinRequest) {
	old.respondToJoin(kerr.FencedInstanceID.Code)
	old.respondToSync(kerr.FencedInstanceID.Code)
	next := &member{GroupMember: old.GroupMember, assignment: old.assignment, sums: g.sums}
	next.ID = id
	g.swap(c, old, next)
	g.update(next, j)
	next.session.set(ms(next.SessionMs))
	if g.state != stable || g.choose() != g.protocol {
		c.rebalance(g) // the group leader may know only the old id
		return
	}
	cmd := consumers.ReplaceMember{Term: c.term, Group: g.name, Number: g.generation, Old: old.ID, Member: next.GroupMember}
	c.propose(g, fsm.Binary(&cmd), func() {
		r := g.joinResponse(next)
		r.SkipAssignment = j.Version >= 9 && g.leader == id
		if j.Version < 9 && g.leader == id {
			// Hide that it is the leader, or it would compute a needless assignment.
			r.LeaderID, r.Members = old.ID, nil
		}
		next.joined(r)
	})
}

func (g *group) swap(c *Coordinator, old, next *member) {
	old.session.stop()
	next.session = c.newAlarm(g.name, func(g *group) { c.sessionTimeout(g, next.ID) })
	g.order[slices.Index(g.order, old)] = next
	g.count(old, -1)
	g.count(next, 1)
	delete(g.members, old.ID)
	g.members[next.ID], g.static[next.Instance] = next, next.ID
	if g.leader == old.ID {
		g.leader = next.ID
	}
}

// joinResponse returns the JoinGroup response for a member of the current generation.
func (g *group) joinResponse(m *member) *kmsg.JoinGroupResponse {
	r := kmsg.NewPtrJoinGroupResponse()
	r.Generation, r.ProtocolType, r.Protocol = g.generation, kmsg.StringPtr(g.protocolType), kmsg.StringPtr(g.protocol)
	r.LeaderID, r.MemberID = g.leader, m.ID
	if g.leader != m.ID {
		return r
	}
	for _, o := range g.order {
		one := kmsg.NewJoinGroupResponseMember()
		one.MemberID, one.ProtocolMetadata = o.ID, o.metadata(g.protocol)
		one.InstanceID = nullable(o.Instance)
		r.Members = append(r.Members, one)
	}
	return r
}

// newUUID returns the random part of a member's id in Kafka's form.
func newUUID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
