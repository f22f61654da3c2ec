package coordinator

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/groups/coordinator/streams"
)

// advance stores what a member reports about itself. If necessary it computes all targets
// again. Then it moves the member towards its target. m is nil for a new member.
func (c *Coordinator) advance(g *group, m *epochMember, h *EpochHeartbeat, owned []fsm.TP) {
	e, t := g.epochs, c.timingOf(g)
	u := &consumers.UpdateMembers{Epochs: e.Epochs}
	var before consumers.EpochMember
	if m != nil {
		m.session.set(t.sessionOf(m))
		before = m.EpochMember
	}
	next := before
	if next.ID != h.MemberID { // a new member, or a static one that has returned
		if m != nil {
			u.Removed = []string{m.ID}
		}
		next.ID, next.Epoch, next.Previous = h.MemberID, 0, 0
	}
	next.Away = false
	h.describe(&next)
	h.updateShutdown(e, &u.Epochs)
	// Compare the topic names only once: a heartbeat that omits them must stay cheap.
	changed := m == nil || !sameNames(next.Topics, before.Topics) || next.Pattern != before.Pattern || !sameNames(next.Matches, before.Matches) ||
		!streams.Interchangeable(next.Streams, before.Streams)
	if (changed || epochMemberBytes(withoutNames(next)) > epochMemberBytes(withoutNames(before))) && !c.membersFit(g, &before, &next) {
		h.refuse(refused(kerr.GroupMaxSizeReached, "The members and their subscriptions would have more than %d bytes (raft.max_entry_bytes), or lockstep status says that the catalog is full.", c.settings().MaxBytes))
		return
	}
	if r := e.kind.admit(c, g, h, &next, changed); r != nil {
		h.refuse(r)
		return
	}
	if h.classic != nil || changed && g.isShare() { // the response has the assignment
		t.interval = 0
	}
	full := e.kind.wantsAssignment(h, &before, owned)
	if r := c.updateTargets(g, &next, u, changed, t.interval); r != nil {
		h.refuse(r)
		return
	}
	e.reconcile(&next, u.Epochs.Target, c.topics, changed, owned)
	respond := func() {
		if h.Matches != nil {
			stored := e.members[next.ID]
			stored.matched, stored.matchedAt = h.Matches.version, time.Now()
		}
		e.kind.respond(c, g, h, t, &next, full || !slices.Equal(next.Assigned, before.Assigned))
	}
	if changed || !withoutNames(next).Equal(withoutNames(before)) {
		u.Changed = append(u.Changed, next)
	}
	switch {
	case u.Epochs != e.Epochs || len(u.Changed) > 0:
		c.update(g, u, respond, h.refuseNotCoordinator)
	case full:
		c.respondConfirmed(next.ID, h)
	default:
		respond()
	}
}

// sameNames is slices.Equal, at no cost if a and b are the same slice.
func sameNames(a, b []string) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0] || slices.Equal(a, b))
}

// withoutNames returns a copy of m without its subscribed and matched topic names.
func withoutNames(m consumers.EpochMember) *consumers.EpochMember {
	m.Topics, m.Matches = nil, nil
	return &m
}

// updateTargets starts a new epoch if the topics of the consumer group have changed, and
// computes all targets again if that is due. next is the member that sent the heartbeat.
func (c *Coordinator) updateTargets(g *group, next *consumers.EpochMember, u *consumers.UpdateMembers, changed bool, interval time.Duration) *refusal {
	e := g.epochs
	// If several members join at the same time, compute the targets only once: each
	// computation writes all members.
	due := func() bool {
		return u.Epochs.Group > u.Epochs.Target && time.Since(e.assigned) >= interval && !time.Now().Before(e.delayed)
	}
	if !changed && e.topics == c.topics.Version && !due() {
		return nil // the usual heartbeat, whose cost must not grow with the number of members
	}
	topics, all := c.topics, e.membersAfter(next, u.Removed)
	wanted := e.kind.partitions(topics, all)
	if changed || e.topics != topics.Version {
		if hash := e.kind.hash(topics, all); changed || hash != e.Topics {
			u.Epochs.Group, u.Epochs.Topics = e.Group+1, hash
		}
		if u.Epochs.Group > u.Epochs.Target { // also if the previous coordinator left the targets out of date
			if r := c.noRoomFor(g.name, e.growth(wanted, changed), e.counted > 0); r != nil {
				return r
			}
		}
		e.topics = topics.Version
	}
	c.setWanted(e, wanted)
	if !due() {
		return nil
	}
	e.kind.assign(topics, all)
	// The interval starts after the assignment, so that a slow assignor leaves time for other groups.
	u.Epochs.Target, e.assigned = u.Epochs.Group, time.Now()
	for _, m := range all {
		if m.ID != next.ID && !slices.Equal(m.Target, e.members[m.ID].Target) {
			u.Changed = append(u.Changed, *m)
		}
	}
	return nil
}

// respondConfirmed sends the member's assignment from memory, after a quorum check: a deposed coordinator's would be stale.
func (c *Coordinator) respondConfirmed(member string, h *EpochHeartbeat) {
	c.log.Confirm(func(err error) {
		if err != nil {
			h.refuseNotCoordinator()
			return
		}
		c.withGroup(h.Group, func(g *group) { // the member may have been removed meanwhile
			if g == nil || g.epochs.size() == 0 || g.epochs.members[member] == nil || g.typeName() != h.kind.name() {
				h.refuse(refused(kerr.UnknownMemberID, "Member %s is not a member of group %s.", member, h.Group))
				return
			}
			g.epochs.kind.respond(c, g, h, c.timingOf(g), &g.epochs.members[member].EpochMember, true)
		}, h.refuseNotCoordinator)
	})
}

// describe stores what the member reports about itself. Missing fields have not changed.
func (h *EpochHeartbeat) describe(m *consumers.EpochMember) {
	for _, field := range []struct {
		to       *string
		reported *string
	}{{&m.Instance, h.InstanceID}, {&m.Rack, h.RackID}, {&m.Assignor, h.ServerAssignor}, {&m.Pattern, h.SubscribedTopicRegex}} {
		if field.reported != nil {
			*field.to = *field.reported
		}
	}
	if h.RebalanceTimeoutMillis != -1 {
		m.RebalanceMs = max(h.RebalanceTimeoutMillis, 0)
	}
	if h.SubscribedTopicNames != nil {
		m.Topics = slices.Compact(slices.Sorted(slices.Values(h.SubscribedTopicNames)))
	}
	if m.Pattern == "" {
		m.Matches = nil
	} else if h.Matches != nil {
		m.Matches = h.Matches.Topics
	}
	m.ClientID, m.ClientHost, m.Classic = h.Client.ID, h.Client.Host, h.classic
	if h.streams != nil {
		h.describeThread(m)
	}
}

// describeThread is describe for a member of a streams group. One that returns in another process must claim its tasks again,
// because a thread there may have a copy of one.
func (h *EpochHeartbeat) describeThread(m *consumers.EpochMember) {
	before := m.Streams
	m.Streams = h.streams.Update(before)

	if h.MemberEpoch == epochJoins && before != nil && before.Process != m.Streams.Process {
		m.Assigned, m.Revoking, m.SinceEpoch = nil, nil, nil
	}
}

// membersAfter returns copies of all members after an update: with next, and without the
// removed ones.
func (g *modernGroup) membersAfter(next *consumers.EpochMember, removed []string) []*consumers.EpochMember {
	all := []*consumers.EpochMember{next}
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		if id != next.ID && !slices.Contains(removed, id) {
			m := g.members[id].EpochMember
			all = append(all, &m)
		}
	}
	return all
}

// subscribedByAny returns the topics with at least one subscriber.
func (t *Topics) subscribedByAny(members []*consumers.EpochMember) (all []uint64) {
	for _, m := range members {
		all = append(all, t.subscribed(m)...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// assign computes all members' targets.
func (t *Topics) assign(members []*consumers.EpochMember, assignor func([]*subscriber, map[uint64]int32)) {
	partitions := make(map[uint64]int32)
	subscribers := make([]*subscriber, len(members))
	byID := make(map[string]*consumers.EpochMember, len(members))
	for i, m := range members {
		subscribers[i] = &subscriber{id: m.ID, instance: m.Instance, topics: t.subscribed(m), has: m.Target}
		byID[m.ID] = m
	}
	for _, topic := range t.subscribedByAny(members) {
		partitions[topic] = t.ByName[t.names[topic]].Partitions
	}
	sortSubscribers(subscribers)
	assignor(subscribers, partitions)
	for _, s := range subscribers {
		slices.SortFunc(s.gets, fsm.TP.Compare)
		byID[s.id].Target = s.gets
	}
}
