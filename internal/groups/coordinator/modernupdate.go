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

// heartbeatMember applies a heartbeat to its member, recomputes the target assignment if necessary, and reconciles the member. It
// commits any change before it responds. m is nil for a new member.
func (c *Coordinator) heartbeatMember(g *group, m *modernMember, h *ModernHeartbeat, owned []fsm.TP) {
	modern := g.modern
	cfg := c.configOf(g)
	u := &consumers.UpdateMembers{Metadata: modern.GroupMetadata}
	var before consumers.ModernMember
	if m != nil {
		m.sessionTimer.set(cfg.sessionOf(m))
		before = m.ModernMember
	}
	next := before
	if next.ID != h.MemberID { // a new member, or a static member that rejoins with a new member id
		if m != nil {
			u.Removed = []string{m.ID}
		}
		next.ID = h.MemberID
		next.Epoch = 0
		next.PreviousEpoch = 0
	}
	next.LeftTemporarily = false
	h.applyTo(&next)
	h.updateShutdown(modern, &u.Metadata)
	// Compare the topic names only once: a heartbeat that omits them must stay cheap.
	changed := m == nil || !sameSubscription(&next, &before)
	if (changed || modernMemberBytes(withoutTopics(next)) > modernMemberBytes(withoutTopics(before))) && !c.membersFit(g, &before, &next) {
		h.refuse(refusalf(kerr.GroupMaxSizeReached, "The group's members and subscriptions would exceed %d bytes "+
			"(raft.max_entry_bytes), or the cluster's metadata has reached its size limit: see lockstep status.", c.settings().MaxEntryBytes))
		return
	}
	if r := modern.kind.admit(c, g, h, &next, changed); r != nil {
		h.refuse(r)
		return
	}
	if h.classic != nil || changed && g.isShare() { // these members get their new assignment without delay
		cfg.assignmentInterval = 0
	}
	fullResponse := modern.kind.needsFullResponse(h, &before, owned)
	if r := c.updateTargets(g, &next, u, changed, cfg.assignmentInterval); r != nil {
		h.refuse(r)
		return
	}
	modern.reconcile(&next, u.Metadata.AssignmentEpoch, c.topics, changed, owned)
	respond := func() {
		if h.Matches != nil {
			stored := modern.members[next.ID]
			stored.matchedVersion = h.Matches.version
			stored.matchedAt = time.Now()
		}
		modern.kind.respond(c, g, h, cfg, &next, fullResponse || !slices.Equal(next.Assigned, before.Assigned))
	}
	if changed || !withoutTopics(next).Equal(withoutTopics(before)) {
		u.Changed = append(u.Changed, next)
	}
	switch {
	case u.Metadata != modern.GroupMetadata || len(u.Changed) > 0:
		c.commitUpdate(g, u, respond, h.refuseNotCoordinator)
	case fullResponse:
		c.respondAfterQuorumCheck(next.ID, h)
	default:
		respond()
	}
}

// sameSubscription reports whether a and b could be given the same assignment.
func sameSubscription(a, b *consumers.ModernMember) bool {
	return sameNames(a.Topics, b.Topics) && a.Pattern == b.Pattern &&
		sameNames(a.MatchedTopics, b.MatchedTopics) && streams.Interchangeable(a.Streams, b.Streams)
}

// sameNames is slices.Equal, at no cost if a and b are the same slice.
func sameNames(a, b []string) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0] || slices.Equal(a, b))
}

// withoutTopics returns a copy of m without its subscribed and matched topic names.
func withoutTopics(m consumers.ModernMember) *consumers.ModernMember {
	m.Topics = nil
	m.MatchedTopics = nil
	return &m
}

// updateTargets bumps the group epoch if the member's subscription or the subscribed topics have changed, and recomputes the target
// assignment if that is stale and no delay applies. It adds the results to u. next is the new state of the member that sent the heartbeat.
func (c *Coordinator) updateTargets(g *group, next *consumers.ModernMember, u *consumers.UpdateMembers, changed bool,
	interval time.Duration) *refusal {
	modern := g.modern
	// The interval lets members that join together share one computation, because each computation may rewrite every member.
	assignmentDue := func() bool {
		return u.Metadata.GroupEpoch > u.Metadata.AssignmentEpoch && time.Since(modern.lastAssignedAt) >= interval &&
			!time.Now().Before(modern.initialDelayEnd)
	}
	if !changed && modern.topicsVersion == c.topics.Version && !assignmentDue() {
		return nil // the usual heartbeat, whose cost must not grow with the number of members
	}
	topics := c.topics
	all := modern.membersAfter(next, u.Removed)
	count := modern.kind.partitionCount(topics, all)
	if changed || modern.topicsVersion != topics.Version {
		if hash := modern.kind.inputHash(topics, all); changed || hash != modern.TopicsHash {
			u.Metadata.GroupEpoch = modern.GroupEpoch + 1
			u.Metadata.TopicsHash = hash
		}
		if u.Metadata.GroupEpoch > u.Metadata.AssignmentEpoch { // also true if the previous coordinator left a stale target assignment
			if r := c.checkAssignmentLimit(g.name, modern.extraReservation(count, changed), modern.reservedCount > 0); r != nil {
				return r
			}
		}
		modern.topicsVersion = topics.Version
	}
	c.setTargetCount(modern, count)
	if !assignmentDue() {
		return nil
	}
	modern.kind.assign(topics, all)
	// The interval starts after the assignment, so that a slow assignor cannot hold the coordinator's lock all the time.
	u.Metadata.AssignmentEpoch = u.Metadata.GroupEpoch
	modern.lastAssignedAt = time.Now()
	for _, m := range all {
		if m.ID != next.ID && !slices.Equal(m.Target, modern.members[m.ID].Target) {
			u.Changed = append(u.Changed, *m)
		}
	}
	return nil
}

// respondAfterQuorumCheck sends an unchanged assignment. The check is needed because a deposed coordinator's assignment may be stale.
func (c *Coordinator) respondAfterQuorumCheck(member string, h *ModernHeartbeat) {
	c.log.ConfirmLeadership(func(err error) {
		if err != nil {
			h.refuseNotCoordinator()
			return
		}
		c.withGroup(h.Group, func(g *group) { // the member may have been removed meanwhile
			if g == nil || g.modern.size() == 0 || g.modern.members[member] == nil || g.typeName() != h.kind.name() {
				h.refuse(refusalf(kerr.UnknownMemberID, "Member %s is not a member of group %s.", member, h.Group))
				return
			}
			g.modern.kind.respond(c, g, h, c.configOf(g), &g.modern.members[member].ModernMember, true)
		}, h.refuseNotCoordinator)
	})
}

// applyTo copies what the member reports about itself into m. Fields that the heartbeat omits stay unchanged.
func (h *ModernHeartbeat) applyTo(m *consumers.ModernMember) {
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
		m.MatchedTopics = nil
	} else if h.Matches != nil {
		m.MatchedTopics = h.Matches.Topics
	}
	m.ClientID = h.Client.ID
	m.ClientHost = h.Client.Host
	m.Classic = h.classic
	if h.streams != nil {
		h.applyStreamsFields(m)
	}
}

// applyStreamsFields is the part of applyTo for a streams member. A static member that rejoins from another process loses its
// assignment and must acquire its tasks again, because a thread of that process may already host a copy of one.
func (h *ModernHeartbeat) applyStreamsFields(m *consumers.ModernMember) {
	before := m.Streams
	m.Streams = h.streams.ApplyTo(before)

	if h.MemberEpoch == joinEpoch && before != nil && before.Process != m.Streams.Process {
		m.Assigned = nil
		m.Revoking = nil
		m.AssignedEpochs = nil
	}
}

// membersAfter returns the members as they will be after an update: next, and copies of all others that are not removed.
func (g *modernGroup) membersAfter(next *consumers.ModernMember, removed []string) []*consumers.ModernMember {
	all := []*consumers.ModernMember{next}
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		if id != next.ID && !slices.Contains(removed, id) {
			m := g.members[id].ModernMember
			all = append(all, &m)
		}
	}
	return all
}

// allSubscribedIDs returns the catalog ids of the topics with at least one subscriber.
func (t *Topics) allSubscribedIDs(members []*consumers.ModernMember) (all []uint64) {
	for _, m := range members {
		all = append(all, t.subscribedIDs(m)...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// assign runs an assignor, and stores each member's target assignment in its Target.
func (t *Topics) assign(members []*consumers.ModernMember, assignor func([]*subscriber, map[uint64]int32)) {
	partitions := make(map[uint64]int32)
	subscribers := make([]*subscriber, len(members))
	byID := make(map[string]*consumers.ModernMember, len(members))
	for i, m := range members {
		subscribers[i] = &subscriber{id: m.ID, instance: m.Instance, topics: t.subscribedIDs(m), oldTarget: m.Target}
		byID[m.ID] = m
	}
	for _, topic := range t.allSubscribedIDs(members) {
		partitions[topic] = t.ByName[t.names[topic]].Partitions
	}
	sortSubscribers(subscribers)
	assignor(subscribers, partitions)
	for _, s := range subscribers {
		slices.SortFunc(s.newTarget, fsm.TP.Compare)
		byID[s.id].Target = s.newTarget
	}
}
