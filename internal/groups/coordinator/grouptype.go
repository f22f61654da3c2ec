package coordinator

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// groupType holds the behaviour that differs between the types of modern groups: consumerType, shareType and streamsType. All methods
// are called with the coordinator's lock held.
type groupType interface {
	// name returns Kafka's name for the type, which is also the protocol type and the prefix of the type's group configs.
	name() string
	// fillUpdate sets the fields of an update that depend on the group type.
	fillUpdate(modern *modernGroup, u *consumers.UpdateMembers)
	// state returns the state of a non-empty group for Kafka's tools, or "" if the epochs determine the state.
	state(t *Topics) string

	// ownedPartitions returns the sorted partitions that a heartbeat reports as owned, or nil if the heartbeat omits them.
	ownedPartitions(t *Topics, h *ModernHeartbeat) []fsm.TP
	// admit accepts or refuses a heartbeat. next is the member's new state. changed is true for a new member or a new subscription.
	admit(c *Coordinator, g *group, h *ModernHeartbeat, next *consumers.ModernMember, changed bool) *refusal
	// needsFullResponse reports whether the response must include the assignment even if that has not changed.
	needsFullResponse(h *ModernHeartbeat, m *consumers.ModernMember, owned []fsm.TP) bool
	// respond sends the heartbeat's response. If full is true, the response includes the member's assignment.
	respond(c *Coordinator, g *group, h *ModernHeartbeat, cfg modernConfig, m *consumers.ModernMember, full bool)

	// inputHash hashes the assignor's inputs other than the members. If the hash changes, the target assignment is stale.
	inputHash(t *Topics, members []*consumers.ModernMember) uint64
	// partitionCount returns how many partitions or tasks the target assignment will have.
	partitionCount(t *Topics, members []*consumers.ModernMember) int
	// assign computes the target assignment, and stores it in each member's Target.
	assign(t *Topics, members []*consumers.ModernMember)
	// subscribesTo reports whether the member still subscribes to a partition of its target assignment.
	subscribesTo(t *Topics, m *consumers.ModernMember, tp fsm.TP) bool
	// exclusiveResources returns the resources that no other member may have while m owns tp.
	exclusiveResources(m *consumers.ModernMember, tp fsm.TP) []resource

	// assignmentUnit maps a partition to the unit that is assigned for it (for streams, its task), and false if there is none.
	assignmentUnit(t *Topics, tp fsm.TP) (fsm.TP, bool)
	// forEachSubscription calls visit with the topics whose committed offsets the members need.
	forEachSubscription(modern *modernGroup, visit func(topics []string))
}

// resource is what only one member may own at a time: a partition, an active task, or a task's state store in one process.
type resource struct {
	tp           fsm.TP
	isStateStore bool
	process      string
}

// typeOf returns the type of a group in the catalog.
func typeOf(stored Committed) (groupType, error) {
	switch stored.Type {
	case consumers.ShareGroupUpdate:
		return shareType{}, nil
	case consumers.StreamsGroupUpdate:
		return loadStreams(stored.Members.Topology)
	default:
		return consumerType{}, nil
	}
}

// typeName returns the name of the group's type. It returns "consumer" for a classic group, and if g is nil.
func (g *group) typeName() string {
	if g == nil || g.modern == nil {
		return consumerProtocol
	}
	return g.modern.kind.name()
}

// consumerProtocol is the protocol type whose metadata contain the members' subscriptions.
const consumerProtocol = "consumer"

// consumerType is the groupType of the consumer protocol (KIP-848). shareType embeds it.
type consumerType struct{}

func (consumerType) name() string                                      { return consumerProtocol }
func (consumerType) fillUpdate(*modernGroup, *consumers.UpdateMembers) {}
func (consumerType) state(*Topics) string                              { return "" }

func (consumerType) ownedPartitions(t *Topics, h *ModernHeartbeat) []fsm.TP {
	if h.Topics == nil {
		return nil
	}
	all := []fsm.TP{}
	for _, one := range h.Topics {
		for _, p := range one.Partitions {
			all = append(all, fsm.TP{Topic: t.catalogID(one.TopicID), Partition: p})
		}
	}
	slices.SortFunc(all, fsm.TP.Compare)
	return all
}

func (consumerType) admit(*Coordinator, *group, *ModernHeartbeat, *consumers.ModernMember, bool) *refusal {
	return nil
}

// needsFullResponse is true for a join, and for a full heartbeat with every field set, which a member sends after an error.
func (consumerType) needsFullResponse(h *ModernHeartbeat, _ *consumers.ModernMember, _ []fsm.TP) bool {
	return h.MemberEpoch == joinEpoch || h.RebalanceTimeoutMillis != -1 && h.Topics != nil &&
		(h.SubscribedTopicNames != nil || h.SubscribedTopicRegex != nil)
}

func (consumerType) respond(c *Coordinator, _ *group, h *ModernHeartbeat, cfg modernConfig, m *consumers.ModernMember, full bool) {
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.MemberID = new(m.ID)
	resp.MemberEpoch = m.Epoch
	resp.HeartbeatIntervalMillis = int32(cfg.heartbeat.Milliseconds())
	if full {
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

func (consumerType) inputHash(t *Topics, members []*consumers.ModernMember) uint64 {
	return t.hash(t.allSubscribedIDs(members))
}

func (consumerType) partitionCount(t *Topics, members []*consumers.ModernMember) (n int) {
	for _, topic := range t.allSubscribedIDs(members) {
		n += int(t.ByName[t.names[topic]].Partitions)
	}
	return n
}

func (consumerType) assign(t *Topics, members []*consumers.ModernMember) {
	if preferredAssignor(members) == rangeAssignor {
		t.assign(members, assignRange)
	} else {
		t.assign(members, assignUniform)
	}
}

func (consumerType) subscribesTo(t *Topics, m *consumers.ModernMember, tp fsm.TP) bool {
	name, exists := t.names[tp.Topic]
	_, named := slices.BinarySearch(m.Topics, name)
	_, matched := slices.BinarySearch(m.MatchedTopics, name)
	return exists && (named || matched)
}

func (consumerType) exclusiveResources(_ *consumers.ModernMember, tp fsm.TP) []resource {
	return []resource{{tp: tp}}
}

func (consumerType) assignmentUnit(_ *Topics, tp fsm.TP) (fsm.TP, bool) { return tp, true }

func (consumerType) forEachSubscription(modern *modernGroup, visit func([]string)) {
	for _, m := range modern.members {
		visit(m.Topics)
		visit(m.MatchedTopics)
	}
}
