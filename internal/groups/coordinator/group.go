package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm/consumers"
)

// state is the rebalance state of a classic group.
type state int

const (
	empty     state = iota // no members
	joining                // members are joining for the next generation
	assigning              // the members know the generation, but not their assignments
	stable                 // the members have their assignments
)

// String returns the state's name in Kafka's tools.
func (s state) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable"}[s]
}

// group is a consumer group. Everything but joining members and pending ids is committed before a member learns of it.
type group struct {
	name         string
	state        state
	generation   int32
	protocolType string
	protocol     string // of the generation
	leader       string // member id of the group leader, which computes the assignment

	order      []*member // in the order in which they joined
	members    map[string]*member
	static     map[string]string // member ids by group.instance.id
	sums       *memberSums
	pendingIDs map[string]*alarm // ids that were handed out and not used yet

	epochs *modernGroup // members of a consumer-protocol, share or streams group; nil for a classic group

	joinTimer    *alarm        // ends the join phase
	wasEmpty     bool          // the group was empty before this join phase
	grew         bool          // a member has joined since the timer was set
	joinTimeLeft time.Duration // how much longer the initial join phase may be extended
	syncTimer    *alarm        // removes members that do not sync

	proposing bool     // a proposal is in flight
	waiting   []func() // requests that wait for that proposal
}

// memberSums are kept up to date, so that a join need not visit all members.
type memberSums struct {
	supporters map[string]int // how many members support a protocol
	bytes      int            // see memberBytes
	joined     int            // how many members have a waiting JoinGroup
}

type member struct {
	consumers.GroupMember
	assignment []byte
	session    *alarm
	sums       *memberSums // of its consumer group
	removed    bool        // purgeRemoved has yet to take it out of group.order
	isNew      bool        // it does not know its id yet, and sends no heartbeats
	unsynced   bool        // it has not fetched its assignment of this generation

	join func(*kmsg.JoinGroupResponse) // nil: no JoinGroup is waiting
	sync func(*kmsg.SyncGroupResponse) // nil: no SyncGroup is waiting
}

func (c *Coordinator) newGroup(name string) *group {
	g := &group{name: name, members: make(map[string]*member), static: make(map[string]string),
		sums: &memberSums{supporters: make(map[string]int)}, pendingIDs: make(map[string]*alarm)}
	g.joinTimer = c.newAlarm(name, c.joinTimeout)
	g.syncTimer = c.newAlarm(name, c.dropUnsynced)
	return g
}

// load gives a new consumer group its committed members.
func (c *Coordinator) load(g *group, has Committed) error {
	if has.Members != nil {
		return c.loadEpochs(g, has)
	}
	committed := has.Generation
	if committed == nil {
		g.protocolType = consumerProtocol // its members are from below fsm.CoordinatorLevel, and join again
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

// loadGeneration gives a consumer group without members a generation. assignments is nil if it has none yet.
func (c *Coordinator) loadGeneration(g *group, number int32, roster consumers.Roster, assignments [][]byte) {
	g.generation, g.protocolType, g.protocol = number, roster.ProtocolType, roster.Protocol
	for i := range roster.Members {
		m := &member{GroupMember: roster.Members[i], unsynced: assignments == nil}
		if assignments != nil {
			m.assignment = assignments[i]
		}
		c.add(g, m)
		m.session.set(ms(m.SessionMs))
	}
	g.leader = cmp.Or(roster.Leader, g.leader)
	switch {
	case len(roster.Members) == 0:
		g.state = empty
	case assignments != nil:
		if g.state = stable; roster.Leader == "" { // see resumeClassic
			c.startJoining(g)
		}
	default:
		g.state = assigning
		g.syncTimer.set(g.rebalanceTimeout())
	}
}

func ms(n int32) time.Duration { return time.Duration(n) * time.Millisecond }

// nullable returns nil for an empty string, as Kafka's optional fields have it.
func nullable(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// end fails all waiting requests, because the coordinator has ended.
func (g *group) end() {
	g.joinTimer.stop()
	g.syncTimer.stop()
	if g.epochs != nil {
		g.epochs.end()
	}
	for _, a := range g.pendingIDs {
		a.stop()
	}
	for _, m := range g.order {
		m.session.stop()
		m.respondToJoin(kerr.NotCoordinator.Code)
		m.respondToSync(kerr.NotCoordinator.Code)
	}
	waiting := g.waiting
	g.waiting = nil
	for _, f := range waiting {
		f()
	}
}

func (c *Coordinator) add(g *group, m *member) {
	m.session = c.newAlarm(g.name, func(g *group) { c.sessionTimeout(g, m.ID) })
	m.sums = g.sums
	if g.leader == "" {
		g.leader = m.ID
	}
	if m.Instance != "" {
		g.static[m.Instance] = m.ID
	}
	g.order = append(g.order, m)
	g.members[m.ID] = m
	g.count(m, 1)
}

// count adds (n = 1) or subtracts (n = -1) a member's size and protocols in g.sums. A repeated protocol counts once.
func (g *group) count(m *member, n int) {
	g.sums.bytes += n * memberBytes(&m.GroupMember)
	countSupport(g.sums.supporters, m.Protocols, n)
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

// remove removes a member. Its waiting requests fail with UNKNOWN_MEMBER_ID, so it rejoins if alive. purgeRemoved must follow.
func (g *group) remove(m *member) {
	m.session.stop()
	m.respondToJoin(kerr.UnknownMemberID.Code)
	m.respondToSync(kerr.UnknownMemberID.Code)
	m.removed = true
	delete(g.members, m.ID)
	g.count(m, -1)
	if m.Instance != "" {
		delete(g.static, m.Instance)
	}
}

// purgeRemoved drops removed members from g.order in one pass, and picks a new leader if necessary.
func (g *group) purgeRemoved() {
	if len(g.order) == len(g.members) {
		return
	}
	g.order = slices.DeleteFunc(g.order, func(m *member) bool { return m.removed })
	if g.members[g.leader] == nil {
		g.leader = ""
		if len(g.order) > 0 {
			g.leader = g.order[0].ID
		}
	}
}

// find returns the member that a request names, or the error code of the response.
func (g *group) find(id string, instance *string) (*member, int16) {
	if code := fenced(g.static, id, instance); code != codeNone {
		return nil, code
	}
	m := g.members[id]
	if m == nil {
		return nil, kerr.UnknownMemberID.Code
	}
	return m, codeNone
}

// fenced returns the error code if a group.instance.id is unknown or belongs to another member id.
func fenced(static map[string]string, id string, instance *string) int16 {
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
	for _, m := range g.order {
		longest = max(longest, m.RebalanceMs)
	}
	return ms(longest)
}

// supports says whether a member with these protocols can join the others.
func (g *group) supports(protocolType string, offered []kmsg.JoinGroupRequestProtocol) bool {
	if g.state == empty {
		return protocolType != "" && len(offered) > 0
	}
	return g.protocolType == protocolType &&
		slices.ContainsFunc(offered, func(p kmsg.JoinGroupRequestProtocol) bool { return g.sums.supporters[p.Name] == len(g.order) })
}

// choose returns the protocol that most members prefer among those that all support.
func (g *group) choose() string {
	votes := make(map[string]int)
	best := ""
	for _, m := range g.order {
		for _, p := range m.Protocols {
			if g.sums.supporters[p.Name] < len(g.order) {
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

// metadata returns the member's metadata for a protocol.
func (m *member) metadata(protocol string) []byte {
	for _, p := range m.Protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

func (m *member) respondToJoin(code int16) {
	r := kmsg.NewPtrJoinGroupResponse()
	r.ErrorCode, r.Generation = code, -1
	if code != kerr.UnknownMemberID.Code {
		r.MemberID = m.ID
	}
	m.joined(r)
}

func (m *member) joined(r *kmsg.JoinGroupResponse) {
	if m.join != nil {
		m.join(r)
		m.join = nil
		m.sums.joined--
	}
}

func (m *member) respondToSync(code int16) {
	r := kmsg.NewPtrSyncGroupResponse()
	r.ErrorCode = code
	m.synced(r)
}

func (m *member) synced(r *kmsg.SyncGroupResponse) {
	if m.sync != nil {
		m.sync(r)
		m.sync = nil
	}
}
