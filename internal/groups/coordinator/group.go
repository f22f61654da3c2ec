package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm/consumers"
)

// classicState is the rebalance state of a classic group.
type classicState int

const (
	empty               classicState = iota // no members
	preparingRebalance                      // the coordinator waits for the members' JoinGroup requests
	completingRebalance                     // the generation is committed, and the members wait for the group leader's assignment
	stable                                  // the members have their assignments
)

// String returns the state's name in Kafka's tools.
func (s classicState) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable"}[s]
}

// group is a group of any type. Most fields hold the state of a classic group; a modern group has its members in the field modern.
// Apart from pending ids and members that are still joining, all state is committed before a member learns of it.
type group struct {
	name         string
	state        classicState
	generation   int32
	protocolType string
	protocol     string // the protocol that was selected for this generation
	leader       string // member id of the group leader, which computes the assignment

	memberList    []*classicMember // in the order in which they joined
	members       map[string]*classicMember
	staticMembers map[string]string // member ids by group.instance.id
	totals        *memberTotals
	pendingIDs    map[string]*deadlineTimer // ids that were sent with MEMBER_ID_REQUIRED, and have not joined yet

	modern *modernGroup // nil for a classic group

	joinTimer        *deadlineTimer // ends the join phase
	initialRebalance bool           // the group was empty before this join phase
	newMemberAdded   bool           // a member was added since joinTimer was set
	joinTimeLeft     time.Duration  // how much longer the initial join phase may be extended
	syncTimer        *deadlineTimer // removes members that send no SyncGroup

	isProposing   bool     // a proposal is in flight
	deferredCalls []func() // requests and timers that wait for the proposal
}

// memberTotals are running totals over a classic group's members, so that a join need not visit every member.
type memberTotals struct {
	protocolSupport map[string]int // by protocol name, how many members support it
	bytes           int            // the sum of memberBytes
	awaitingJoin    int            // how many members have a waiting JoinGroup
}

type classicMember struct {
	consumers.GroupMember
	assignment   []byte
	sessionTimer *deadlineTimer
	totals       *memberTotals // shared with the group
	removed      bool          // purgeRemoved has yet to drop the member from group.memberList
	isNew        bool          // the member still waits for its first JoinGroup response, so it sends no heartbeats
	pendingSync  bool          // the member has sent no SyncGroup in this generation

	awaitingJoin func(*kmsg.JoinGroupResponse) // responds to the waiting JoinGroup; nil if there is none
	awaitingSync func(*kmsg.SyncGroupResponse) // responds to the waiting SyncGroup; nil if there is none
}

func (c *Coordinator) newGroup(name string) *group {
	g := &group{name: name, members: make(map[string]*classicMember), staticMembers: make(map[string]string),
		totals: &memberTotals{protocolSupport: make(map[string]int)}, pendingIDs: make(map[string]*deadlineTimer)}
	g.joinTimer = c.newTimer(name, c.joinTimeout)
	g.syncTimer = c.newTimer(name, c.syncTimeout)
	return g
}

// load restores a group's committed members.
func (c *Coordinator) load(g *group, stored Committed) error {
	if stored.Members != nil {
		return c.loadModernGroup(g, stored)
	}
	committed := stored.Generation
	if committed == nil {
		g.protocolType = consumerProtocol // below fsm.CoordinatorLevel members were not stored, so they must rejoin
		return nil
	}
	roster, err := committed.Roster()
	if err != nil {
		return err
	}
	assignments, err := committed.Assignments()
	if err != nil {
		return err
	}
	c.loadGeneration(g, committed.Number, roster, assignments)
	return nil
}

// loadGeneration restores a generation into an empty group. assignments is nil if the group leader has not sent them yet.
func (c *Coordinator) loadGeneration(g *group, number int32, roster consumers.Roster, assignments [][]byte) {
	g.generation = number
	g.protocolType = roster.ProtocolType
	g.protocol = roster.Protocol
	for i := range roster.Members {
		m := &classicMember{GroupMember: roster.Members[i], pendingSync: assignments == nil}
		if assignments != nil {
			m.assignment = assignments[i]
		}
		c.insertMember(g, m)
		m.sessionTimer.set(ms(m.SessionMs))
	}
	g.leader = cmp.Or(roster.Leader, g.leader)
	switch {
	case len(roster.Members) == 0:
		g.state = empty
	case assignments != nil:
		g.state = stable
		if roster.Leader == "" { // a downgraded group must rebalance to get a leader
			c.prepareRebalance(g)
		}
	default:
		g.state = completingRebalance
		g.syncTimer.set(g.rebalanceTimeout())
	}
}

func ms(n int32) time.Duration { return time.Duration(n) * time.Millisecond }

// nullable converts an empty string to the null of Kafka's nullable strings.
func nullable(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// close stops the group's timers, fails the waiting JoinGroup and SyncGroup requests, and runs the deferred requests.
func (g *group) close() {
	g.joinTimer.stop()
	g.syncTimer.stop()
	if g.modern != nil {
		g.modern.stopTimers()
	}
	for _, t := range g.pendingIDs {
		t.stop()
	}
	for _, m := range g.memberList {
		m.sessionTimer.stop()
		m.failJoin(kerr.NotCoordinator.Code)
		m.failSync(kerr.NotCoordinator.Code)
	}
	waiting := g.deferredCalls
	g.deferredCalls = nil
	for _, f := range waiting {
		f()
	}
}

func (c *Coordinator) insertMember(g *group, m *classicMember) {
	m.sessionTimer = c.newTimer(g.name, func(g *group) { c.sessionTimeout(g, m.ID) })
	m.totals = g.totals
	if g.leader == "" {
		g.leader = m.ID
	}
	if m.Instance != "" {
		g.staticMembers[m.Instance] = m.ID
	}
	g.memberList = append(g.memberList, m)
	g.members[m.ID] = m
	g.addToTotals(m, 1)
}

// addToTotals adds (n = 1) or subtracts (n = -1) a member's size and protocols. A protocol that is listed twice counts once.
func (g *group) addToTotals(m *classicMember, n int) {
	g.totals.bytes += n * memberBytes(&m.GroupMember)
	countSupport(g.totals.protocolSupport, m.Protocols, n)
}

func countSupport(supporters map[string]int, protocols []consumers.OfferedProtocol, n int) {
	counted := make(map[string]bool)
	for _, p := range protocols {
		if counted[p.Name] {
			continue
		}
		counted[p.Name] = true
		supporters[p.Name] += n
		if supporters[p.Name] == 0 {
			delete(supporters, p.Name)
		}
	}
}

// remove removes a member and fails its waiting requests, so that a live client rejoins. The caller must then call purgeRemoved.
func (g *group) remove(m *classicMember) {
	m.sessionTimer.stop()
	m.failJoin(kerr.UnknownMemberID.Code)
	m.failSync(kerr.UnknownMemberID.Code)
	m.removed = true
	delete(g.members, m.ID)
	g.addToTotals(m, -1)
	if m.Instance != "" {
		delete(g.staticMembers, m.Instance)
	}
}

// purgeRemoved drops removed members from memberList in one pass, and picks a new group leader if necessary.
func (g *group) purgeRemoved() {
	if len(g.memberList) == len(g.members) {
		return
	}
	g.memberList = slices.DeleteFunc(g.memberList, func(m *classicMember) bool { return m.removed })
	if g.members[g.leader] == nil {
		g.leader = ""
		if len(g.memberList) > 0 {
			g.leader = g.memberList[0].ID
		}
	}
}

// findMember returns the member that a request names, or the error code of the response.
func (g *group) findMember(id string, instance *string) (*classicMember, int16) {
	if code := checkInstanceID(g.staticMembers, id, instance); code != codeNone {
		return nil, code
	}
	m := g.members[id]
	if m == nil {
		return nil, kerr.UnknownMemberID.Code
	}
	return m, codeNone
}

// validateMember is like findMember, but also checks the request's generation.
func (g *group) validateMember(id string, instance *string, generation int32) (*classicMember, int16) {
	m, code := g.findMember(id, instance)
	if code == codeNone && generation != g.generation {
		return nil, kerr.IllegalGeneration.Code
	}
	return m, code
}

// checkInstanceID returns an error code if a group.instance.id is unknown, or if another member id has fenced this one.
func checkInstanceID(static map[string]string, id string, instance *string) int16 {
	switch {
	case instance == nil:
	case static[*instance] == "":
		return kerr.UnknownMemberID.Code
	case static[*instance] != id:
		return kerr.FencedInstanceID.Code
	}
	return codeNone
}

// rebalanceTimeout returns the longest rebalance timeout of the members.
func (g *group) rebalanceTimeout() time.Duration {
	longest := int32(0)
	for _, m := range g.memberList {
		longest = max(longest, m.RebalanceMs)
	}
	return ms(longest)
}

// supportsProtocols reports whether the protocol type matches the group's, and all members support one of the offered protocols.
func (g *group) supportsProtocols(protocolType string, offered []kmsg.JoinGroupRequestProtocol) bool {
	if g.state == empty {
		return protocolType != "" && len(offered) > 0
	}
	return g.protocolType == protocolType &&
		slices.ContainsFunc(offered, func(p kmsg.JoinGroupRequestProtocol) bool {
			return g.totals.protocolSupport[p.Name] == len(g.memberList)
		})
}

// selectProtocol returns the protocol that most members prefer among those that all support.
func (g *group) selectProtocol() string {
	votes := make(map[string]int)
	best := ""
	for _, m := range g.memberList {
		for _, p := range m.Protocols {
			if g.totals.protocolSupport[p.Name] < len(g.memberList) {
				continue
			}
			votes[p.Name]++
			if best == "" || votes[p.Name] > votes[best] {
				best = p.Name
			}
			break
		}
	}
	return best
}

func (m *classicMember) metadata(protocol string) []byte {
	for _, p := range m.Protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

func (m *classicMember) failJoin(code int16) {
	r := kmsg.NewPtrJoinGroupResponse()
	r.ErrorCode = code
	r.Generation = -1
	if code != kerr.UnknownMemberID.Code {
		r.MemberID = m.ID
	}
	m.completeJoin(r)
}

func (m *classicMember) completeJoin(r *kmsg.JoinGroupResponse) {
	if m.awaitingJoin != nil {
		m.awaitingJoin(r)
		m.awaitingJoin = nil
		m.totals.awaitingJoin--
	}
}

func (m *classicMember) failSync(code int16) {
	r := kmsg.NewPtrSyncGroupResponse()
	r.ErrorCode = code
	m.completeSync(r)
}

func (m *classicMember) completeSync(r *kmsg.SyncGroupResponse) {
	if m.awaitingSync != nil {
		m.awaitingSync(r)
		m.awaitingSync = nil
	}
}
