package coordinator

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// The members of a group that uses the consumer protocol (KIP-848), or one like it: see groupType. Each member reports
// its subscriptions and its partitions. The coordinator computes the targets, and sends each member its assignment in
// the response to the next heartbeat.

// modernGroup holds the committed members of a consumer-protocol, share or streams group (in Kafka ModernGroup).
type modernGroup struct {
	consumers.Epochs
	kind    groupType
	members map[string]*epochMember
	static  map[string]string // member ids by group.instance.id
	owners  map[claim]string  // member ids; a claim lasts until the member has revoked the partition
	topics  uint64            // version of the topics that Epochs.Topics was computed from

	assigned  time.Time // when the targets were last computed
	delayed   time.Time // no targets are computed before this time
	committed bool      // the group is in the catalog

	wanted     int // partitions in the targets, or in the next ones if these are out of date
	held       int // partitions for which members have claims
	counted    int // the group's part of Coordinator.assigned
	mostOwners int // the largest size that the map owners has had

	classic    int            // members of the classic protocol
	supporters map[string]int // how many of them support a protocol
}

type epochMember struct {
	consumers.EpochMember
	session *alarm
	revoke  *alarm // removes the member if it does not give up its partitions in time
	step    *alarm // removes a classic member that does not join or sync in time

	matched   uint64 // version of the topics that its pattern was matched against
	matchedAt time.Time
}

// size returns the number of members; e may be nil.
func (g *modernGroup) size() int {
	if g == nil {
		return 0
	}
	return len(g.members)
}

// hasMembers says whether a consumer group has members, or members are joining it.
func (g *group) hasMembers() bool { return g.state != empty || g.epochs.size() > 0 }

// newModernGroup continues from a generation of the classic protocol. As in Kafka the first
// members join in epoch 2.
func newModernGroup(generation int32) *modernGroup {
	epoch := max(generation, 1)
	return &modernGroup{
		Epochs:     consumers.Epochs{Group: epoch, Target: epoch},
		members:    make(map[string]*epochMember),
		static:     make(map[string]string),
		owners:     make(map[claim]string),
		supporters: make(map[string]int),
	}
}

// useEpochs gives a group without members a type.
func (g *group) useEpochs(kind groupType) {
	g.epochs = newModernGroup(g.generation)
	g.epochs.kind = kind
}

// loadEpochs is load for members with epochs. Their timers start at full length.
func (c *Coordinator) loadEpochs(g *group, has Committed) error {
	all, err := has.Members.All()
	if err != nil {
		return err
	}
	kind, err := typeOf(has)
	if err != nil {
		return err
	}
	g.useEpochs(kind)
	for i := range all {
		g.epochs.wanted += len(all[i].Target)
	}
	c.applyUpdate(g, &consumers.UpdateMembers{Epochs: has.Members.Epochs, Changed: all})
	return nil
}

// applyUpdate applies a committed update.
func (c *Coordinator) applyUpdate(g *group, update *consumers.UpdateMembers) {
	e := g.epochs
	e.Epochs, e.committed, g.protocolType = update.Epochs, true, e.kind.name()
	for _, id := range update.Removed {
		if m := e.members[id]; m != nil {
			e.drop(m)
		}
	}
	for i := range update.Changed {
		c.putEpochMember(g, &update.Changed[i])
	}
	if e.size() == 0 {
		e.wanted = 0
	}
	c.setWanted(e, e.wanted)
	e.shrinkOwners()
}

func (c *Coordinator) putEpochMember(g *group, committed *consumers.EpochMember) {
	e, id := g.epochs, committed.ID
	m := e.members[id]
	isNew := m == nil
	if isNew {
		m = &epochMember{
			step:    c.removalAlarm(g, id, "it did not join or fetch its assignment within the rebalance timeout"),
			session: c.removalAlarm(g, id, sessionExpired),
			revoke:  c.removalAlarm(g, id, "it did not give up partitions within the rebalance timeout"),
		}
	}
	e.release(m)
	revoking := m.Revoking
	m.EpochMember = *committed
	e.members[id] = m
	e.countClassic(m, 1)
	if isNew {
		m.session.set(c.timingOf(g).sessionOf(m))
	}
	if m.Instance != "" {
		e.static[m.Instance] = id
	}
	for _, tp := range slices.Concat(m.Assigned, m.Revoking) {
		claims := e.kind.claims(committed, tp)
		e.held += min(len(claims), 1)
		for _, one := range claims {
			e.owners[one] = id
		}
	}
	switch {
	case len(m.Revoking) == 0:
		m.revoke.stop()
	case !slices.Equal(m.Revoking, revoking): // one heartbeat may end a revocation and begin the next
		m.revoke.set(ms(m.RebalanceMs))
	}
}

// removalAlarm returns an alarm that removes a member.
func (c *Coordinator) removalAlarm(g *group, id, reason string) *alarm {
	return c.newAlarm(g.name, func(g *group) {
		c.logRemoval(g, id, reason)
		c.removeEpochMembers(g, []string{id}, func() {}, func() {})
	})
}

// release removes the member's ownership of its partitions, and its protocols.
func (g *modernGroup) release(m *epochMember) {
	g.countClassic(m, -1)
	for _, tp := range slices.Concat(m.Assigned, m.Revoking) {
		claims := g.kind.claims(&m.EpochMember, tp)
		g.held -= min(len(claims), 1)
		for _, one := range claims {
			if g.owners[one] == m.ID {
				delete(g.owners, one)
			}
		}
	}
}

// isFree reports whether m may take tp, because no other member holds a conflicting claim. A static member that returns
// inherits the claims of its last member id.
func (g *modernGroup) isFree(m *consumers.EpochMember, tp fsm.TP) bool {
	return !slices.ContainsFunc(g.kind.claims(m, tp), func(one claim) bool {
		owner := g.owners[one]
		return owner != "" && owner != m.ID && owner != g.static[m.Instance]
	})
}

// allAway reports whether every member is a static one that has left.
func (g *modernGroup) allAway() bool {
	for _, m := range g.members {
		if !m.Away {
			return false
		}
	}
	return true
}

// sorted returns the members in the order of their ids.
func (g *modernGroup) sorted() (all []*consumers.EpochMember) {
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		all = append(all, &g.members[id].EpochMember)
	}
	return all
}

func (m *epochMember) stopAlarms() {
	m.session.stop()
	m.revoke.stop()
	m.step.stop()
}

func (g *modernGroup) drop(m *epochMember) {
	m.stopAlarms()
	g.release(m)
	delete(g.members, m.ID)
	if g.static[m.Instance] == m.ID {
		delete(g.static, m.Instance)
	}
}

func (g *modernGroup) end() {
	for _, m := range g.members {
		m.stopAlarms()
	}
}

// removeEpochMembers removes members. The other members get their partitions with the next
// heartbeats.
func (c *Coordinator) removeEpochMembers(g *group, ids []string, then, ended func()) {
	ids = slices.DeleteFunc(ids, func(id string) bool { return g.epochs.size() == 0 || g.epochs.members[id] == nil })
	slices.Sort(ids)
	ids = slices.Compact(ids) // each member fits into the entry only once
	if len(ids) == 0 {
		then()
		return
	}
	u := &consumers.UpdateMembers{Epochs: g.epochs.Epochs, Removed: ids}
	if u.Epochs.Group < math.MaxInt32 { // at the highest epoch, members are removed without a bump
		u.Epochs.Group++
	}
	if len(ids) == g.epochs.size() {
		u.Epochs.Shutdown = ""
	}
	c.update(g, u, then, ended)
}

// state returns the state's name in Kafka's tools.
func (g *modernGroup) state(t *Topics) string {
	switch {
	case len(g.members) == 0:
		return "Empty"
	case g.kind.state(t) != "":
		return g.kind.state(t)
	case g.Group > g.Target:
		return "Assigning"
	}
	for _, m := range g.members {
		if m.Epoch != g.Target || m.Waits || len(m.Revoking) > 0 {
			return "Reconciling"
		}
	}
	return "Stable"
}

// assignorOf returns the assignor that most members ask for.
func assignorOf(members []*consumers.EpochMember) string {
	votes := make(map[string]int)
	for _, m := range members {
		if m.Assignor != "" {
			votes[m.Assignor]++
		}
	}
	if len(votes) == 0 {
		return uniformAssignor
	}
	return slices.MaxFunc(slices.Sorted(maps.Keys(votes)), func(a, b string) int { return cmp.Compare(votes[a], votes[b]) })
}

// subscribed returns the existing topics that a member subscribes to.
func (t *Topics) subscribed(m *consumers.EpochMember) []uint64 {
	return t.numbers(slices.Concat(m.Topics, m.Matches))
}

// toClassic prepares a consumer group without members for the classic protocol. Its
// generations continue from its epochs.
func (g *group) toClassic() {
	if g.epochs != nil {
		g.generation, g.epochs = max(g.generation, g.epochs.Group), nil
	}
}

// mayCommit decides whether a member of the consumer protocol may commit offsets.
func (g *modernGroup) mayCommit(by Committer) int16 {
	m := g.members[by.MemberID]
	switch {
	case m == nil:
		return kerr.UnknownMemberID.Code
	case m.Classic != nil:
		_, code := g.inEpoch(by.MemberID, by.Instance, by.Generation)
		return code
	case by.Version < 9:
		return kerr.UnsupportedVersion.Code
	case by.Generation != m.Epoch:
		return kerr.StaleMemberEpoch.Code
	}
	return codeNone
}

// olderEpoch returns the member if it commits with an earlier epoch, else nil. It may commit partitions owned since that epoch.
func (g *group) olderEpoch(by Committer) *epochMember {
	if g == nil || g.epochs.size() == 0 || g.isShare() || by.Version < 9 || by.Generation < 0 {
		return nil
	}
	if m := g.epochs.members[by.MemberID]; m != nil && m.Classic == nil && by.Generation < m.Epoch {
		return m
	}
	return nil
}

// hasHad says whether a member has had a partition since an epoch.
func (g *modernGroup) hasHad(m *epochMember, t *Topics, tp fsm.TP, epoch int32) bool {
	tp, read := g.kind.assignedAs(t, tp)
	since, has := m.Holds(tp)
	return read && has && since <= epoch
}

// MayFetch decides whether a member may fetch committed offsets in an epoch.
func (c *Coordinator) MayFetch(group, member string, epoch int32) int16 {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[group]
	if g == nil || g.epochs.size() == 0 {
		return codeNone
	}
	switch m := g.epochs.members[member]; {
	case m == nil:
		return kerr.UnknownMemberID.Code
	case m.Epoch != epoch:
		return kerr.StaleMemberEpoch.Code
	}
	return codeNone
}

// isStable says whether all members have their assignments.
func (g *group) isStable(t *Topics) bool {
	return g.state == stable || g.epochs.size() > 0 && g.epochs.state(t) == "Stable"
}
