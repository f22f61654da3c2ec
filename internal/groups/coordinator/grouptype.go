package coordinator

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// groupType is what differs between the groups whose members have epochs: consumerType, shareType and
// streamsType. The coordinator's lock is held in all methods.
type groupType interface {
	// name is Kafka's name of the type. It is also the protocol type and the prefix of the configs.
	name() string
	// mark sets the group type in an update.
	mark(e *modernGroup, u *consumers.UpdateMembers)
	// state returns the state that Kafka's tools show for a non-empty group, "" if it follows from the epochs.
	state(t *Topics) string

	// owned returns the partitions that a heartbeat reports, sorted; nil if it reports none.
	owned(t *Topics, h *EpochHeartbeat) []fsm.TP
	// admit may reject a heartbeat. next is the member's resulting state; changed says that its subscriptions differ.
	admit(c *Coordinator, g *group, h *EpochHeartbeat, next *consumers.EpochMember, changed bool) *refusal
	// wantsAssignment says whether the response has the assignment although it has not changed.
	wantsAssignment(h *EpochHeartbeat, m *consumers.EpochMember, owned []fsm.TP) bool
	respond(c *Coordinator, g *group, h *EpochHeartbeat, t timing, m *consumers.EpochMember, assignment bool)

	// hash covers the assignor's inputs other than the members, to detect when targets are stale.
	hash(t *Topics, members []*consumers.EpochMember) uint64
	// partitions returns how many partitions or tasks assign may put into the targets.
	partitions(t *Topics, members []*consumers.EpochMember) int
	// assign computes all members' targets.
	assign(t *Topics, members []*consumers.EpochMember)
	// reads says whether a member may have a partition of its target.
	reads(t *Topics, m *consumers.EpochMember, tp fsm.TP) bool
	// claims returns what a member holds exclusively while it owns tp.
	claims(m *consumers.EpochMember, tp fsm.TP) []claim

	// assignedAs maps a partition to the unit that is assigned for it (for streams, its task), and false if there is none.
	assignedAs(t *Topics, tp fsm.TP) (fsm.TP, bool)
	// subscriptions calls note with the topics whose offsets the members need.
	subscriptions(e *modernGroup, note func(topics []string))
}

// claim is owned by one member at a time: a partition or task, or (if local) a task's state store in one process.
type claim struct {
	tp      fsm.TP
	local   bool
	process string
}

// typeOf returns the type of a group in the catalog.
func typeOf(has Committed) (groupType, error) {
	switch has.Of {
	case consumers.OfShareGroup:
		return shareType{}, nil
	case consumers.OfStreamsGroup:
		return loadStreams(has.Members.Topology)
	default:
		return consumerType{}, nil
	}
}

// typeName returns the name of a group's type. A group of the classic protocol is a consumer group, and so is nil.
func (g *group) typeName() string {
	if g == nil || g.epochs == nil {
		return consumerProtocol
	}
	return g.epochs.kind.name()
}

// consumerType is the groupType of the consumer protocol (KIP-848). shareType embeds it.
type consumerType struct{}

func (consumerType) name() string                                { return consumerProtocol }
func (consumerType) mark(*modernGroup, *consumers.UpdateMembers) {}
func (consumerType) state(*Topics) string                        { return "" }

func (consumerType) owned(t *Topics, h *EpochHeartbeat) []fsm.TP {
	if h.Topics == nil {
		return nil
	}
	all := []fsm.TP{}
	for _, one := range h.Topics {
		for _, p := range one.Partitions {
			all = append(all, fsm.TP{Topic: t.number(one.TopicID), Partition: p})
		}
	}
	slices.SortFunc(all, fsm.TP.Compare)
	return all
}

func (consumerType) admit(*Coordinator, *group, *EpochHeartbeat, *consumers.EpochMember, bool) *refusal {
	return nil
}

// wantsAssignment holds for a heartbeat with all fields, which a member sends after an error.
func (consumerType) wantsAssignment(h *EpochHeartbeat, _ *consumers.EpochMember, _ []fsm.TP) bool {
	return h.MemberEpoch == epochJoins || h.RebalanceTimeoutMillis != -1 && h.Topics != nil &&
		(h.SubscribedTopicNames != nil || h.SubscribedTopicRegex != nil)
}

func (consumerType) respond(c *Coordinator, _ *group, h *EpochHeartbeat, t timing, m *consumers.EpochMember, assignment bool) {
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.MemberID, resp.MemberEpoch = kmsg.StringPtr(m.ID), m.Epoch
	resp.HeartbeatIntervalMillis = int32(t.heartbeat.Milliseconds())
	if assignment {
		a := kmsg.NewConsumerGroupHeartbeatResponseAssignment()
		for _, tp := range m.Assigned {
			if n := len(a.Topics); n == 0 || a.Topics[n-1].TopicID != c.topics.kafkaID(tp.Topic) {
				a.Topics = append(a.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: c.topics.kafkaID(tp.Topic)})
			}
			last := &a.Topics[len(a.Topics)-1]
			last.Partitions = append(last.Partitions, tp.Partition)
		}
		resp.Assignment = &a
	}
	h.Respond(resp)
}

func (consumerType) hash(t *Topics, members []*consumers.EpochMember) uint64 {
	return t.hash(t.subscribedByAny(members))
}

func (consumerType) partitions(t *Topics, members []*consumers.EpochMember) (n int) {
	for _, topic := range t.subscribedByAny(members) {
		n += int(t.ByName[t.names[topic]].Partitions)
	}
	return n
}

func (consumerType) assign(t *Topics, members []*consumers.EpochMember) {
	if assignorOf(members) == rangeAssignor {
		t.assign(members, assignRanges)
	} else {
		t.assign(members, assignEvenly)
	}
}

func (consumerType) reads(t *Topics, m *consumers.EpochMember, tp fsm.TP) bool {
	name, exists := t.names[tp.Topic]
	_, named := slices.BinarySearch(m.Topics, name)
	_, matched := slices.BinarySearch(m.Matches, name)
	return exists && (named || matched)
}

func (consumerType) claims(_ *consumers.EpochMember, tp fsm.TP) []claim { return []claim{{tp: tp}} }

func (consumerType) assignedAs(_ *Topics, tp fsm.TP) (fsm.TP, bool) { return tp, true }

func (consumerType) subscriptions(e *modernGroup, note func([]string)) {
	for _, m := range e.members {
		note(m.Topics)
		note(m.Matches)
	}
}
