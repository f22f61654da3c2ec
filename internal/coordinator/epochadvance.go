package coordinator

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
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
	// The names of topics are compared once. A heartbeat without them must not pay for them.
	changed := m == nil || !sameNames(next.Topics, before.Topics) || next.Pattern != before.Pattern || !sameNames(next.Matches, before.Matches)
	if (changed || epochMemberBytes(withoutNames(next)) > epochMemberBytes(withoutNames(before))) && !c.membersFit(g, &before, &next) {
		h.refuse(refused(kerr.GroupMaxSizeReached, "The members and their subscriptions would have more than %d bytes (raft.max_entry_bytes).", c.settings().MaxBytes))
		return
	}
	if h.share && (changed || e.topics != c.topics.Version) {
		if r := c.tooManyQueues(g.name, c.topics.subscribed(&next)); r != nil {
			h.refuse(r)
			return
		}
	}
	if h.classic != nil || h.share && changed { // the answer has the assignment
		t.interval = 0
	}
	full := h.full() || h.share && h.MemberEpoch != before.Epoch // it has missed an answer
	c.updateTargets(e, &next, u, changed, t.interval)
	e.reconcile(&next, u.Epochs.Target, c.topics, changed, owned)
	answer := func() {
		if h.Matches != nil {
			stored := e.members[next.ID]
			stored.matched, stored.matchedAt = h.Matches.version, time.Now()
		}
		h.answerWith(c.topics, t, &next, full || !slices.Equal(next.Assigned, before.Assigned))
	}
	if changed || !withoutNames(next).Equal(withoutNames(before)) {
		u.Changed = append(u.Changed, next)
	}
	switch {
	case u.Epochs != e.Epochs || len(u.Changed) > 0:
		c.update(g, u, answer, h.refuseNotCoordinator)
	case full:
		c.answerConfirmed(next.ID, h)
	default:
		answer()
	}
}

// sameNames is slices.Equal, at no cost if a and b are the same slice.
func sameNames(a, b []string) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0] || slices.Equal(a, b))
}

// withoutNames returns a member without the names of its topics.
func withoutNames(m consumers.EpochMember) *consumers.EpochMember {
	m.Topics, m.Matches = nil, nil
	return &m
}

// updateTargets starts a new epoch if the topics of the consumer group have changed, and
// computes all targets again if that is due. next is the member that sent the heartbeat.
func (c *Coordinator) updateTargets(e *epochGroup, next *consumers.EpochMember, u *consumers.UpdateMembers, changed bool, interval time.Duration) {
	// If several members join at the same time, compute the targets only once: each
	// computation writes all members.
	due := func() bool {
		return u.Epochs.Group > u.Epochs.Target && time.Since(e.assigned) >= interval
	}
	if !changed && e.topics == c.topics.Version && !due() {
		return // the usual heartbeat, whose cost must not grow with the number of members
	}
	topics, all := c.topics, e.membersAfter(next, u.Removed)
	if changed || e.topics != topics.Version {
		if hash := topics.hash(topics.subscribedByAny(all)); changed || hash != e.Topics {
			u.Epochs.Group, u.Epochs.Topics = e.Group+1, hash
		}
		e.topics = topics.Version
	}
	if !due() {
		return
	}
	topics.assign(all, e.share)
	// The interval begins after the work, so that long work leaves time for other consumer groups.
	u.Epochs.Target, e.assigned = u.Epochs.Group, time.Now()
	for _, m := range all {
		if m.ID != next.ID && !slices.Equal(m.Target, e.members[m.ID].Target) {
			u.Changed = append(u.Changed, *m)
		}
	}
}

// answerConfirmed answers a heartbeat with the member's assignment from memory. First it asks
// a majority, because a replaced coordinator would return an outdated assignment.
func (c *Coordinator) answerConfirmed(member string, h *EpochHeartbeat) {
	c.log.Confirm(func(err error) {
		if err != nil {
			h.refuseNotCoordinator()
			return
		}
		c.withGroup(h.Group, func(g *group) { // the member may have been removed meanwhile
			if g == nil || g.epochs.size() == 0 || g.epochs.members[member] == nil {
				h.refuse(refused(kerr.UnknownMemberID, "Member %s is not a member of group %s.", member, h.Group))
				return
			}
			h.answerWith(c.topics, c.timingOf(g), &g.epochs.members[member].EpochMember, true)
		}, h.refuseNotCoordinator)
	})
}

// describe stores what the member reports about itself. Missing fields have not changed.
func (h *EpochHeartbeat) describe(m *consumers.EpochMember) {
	for _, field := range []struct {
		to   *string
		said *string
	}{{&m.Instance, h.InstanceID}, {&m.Rack, h.RackID}, {&m.Assignor, h.ServerAssignor}, {&m.Pattern, h.SubscribedTopicRegex}} {
		if field.said != nil {
			*field.to = *field.said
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
}

// membersAfter returns copies of all members after an update: with next, and without the
// removed ones.
func (e *epochGroup) membersAfter(next *consumers.EpochMember, removed []string) []*consumers.EpochMember {
	all := []*consumers.EpochMember{next}
	for _, id := range slices.Sorted(maps.Keys(e.members)) {
		if id != next.ID && !slices.Contains(removed, id) {
			m := e.members[id].EpochMember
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
func (t *Topics) assign(members []*consumers.EpochMember, share bool) {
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
	switch {
	case share:
		assignShared(subscribers, partitions)
	case assignorOf(members) == rangeAssignor:
		assignRanges(subscribers, partitions)
	default:
		assignEvenly(subscribers, partitions)
	}
	for _, s := range subscribers {
		slices.SortFunc(s.gets, fsm.TP.Compare)
		byID[s.id].Target = s.gets
	}
}

// answerWith answers a heartbeat with a member's epoch, and with its assignment if that is
// asked for.
func (h *EpochHeartbeat) answerWith(topics *Topics, t timing, m *consumers.EpochMember, assignment bool) {
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.MemberID, resp.MemberEpoch = kmsg.StringPtr(m.ID), m.Epoch
	resp.HeartbeatIntervalMillis = int32(t.heartbeat.Milliseconds())
	if assignment {
		a := kmsg.NewConsumerGroupHeartbeatResponseAssignment()
		for _, tp := range m.Assigned {
			if n := len(a.Topics); n == 0 || a.Topics[n-1].TopicID != topics.kafkaID(tp.Topic) {
				a.Topics = append(a.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: topics.kafkaID(tp.Topic)})
			}
			last := &a.Topics[len(a.Topics)-1]
			last.Partitions = append(last.Partitions, tp.Partition)
		}
		resp.Assignment = &a
	}
	h.Answer(resp)
}
