package coordinator

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/groups/coordinator/streams"
)

// streamsProtocol is the protocol type of streams groups, and the name of their type.
const streamsProtocol = "streams"

// streamsType is the groupType of a streams group (KIP-1071). Each group has its own instance, which holds the group's topology.
type streamsType struct {
	topology *streams.Topology
	standbys int

	plan        *streams.Plan
	planVersion uint64             // the Topics.Version that plan was computed from
	endpoints   *streams.Endpoints // cached; reset when the members or the plan change
}

func loadStreams(encoded []byte) (groupType, error) {
	t, err := streams.ReadTopology(encoded)
	return &streamsType{topology: t}, err
}

// StreamsHeartbeat converts a StreamsGroupHeartbeat, and passes it to ModernHeartbeat. respond also gets the missing internal topics,
// and must not modify them.
func (c *Coordinator) StreamsHeartbeat(req *kmsg.StreamsGroupHeartbeatRequest, client Client,
	respond func(*kmsg.StreamsGroupHeartbeatResponse, []kmsg.CreateTopicsRequestTopic)) {
	h := &ModernHeartbeat{Client: client, respondStreams: respond, requestsShutdown: req.ShutdownApplication,
		ConsumerGroupHeartbeatRequest: &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: req.Group, MemberID: req.MemberID,
			MemberEpoch: req.MemberEpoch, InstanceID: req.InstanceID, RackID: req.RackID, SubscribedTopicNames: []string{},
			RebalanceTimeoutMillis: req.RebalanceTimeoutMillis, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}}
	h.Respond = func(r *kmsg.ConsumerGroupHeartbeatResponse) { // only for errors, and for members that leave
		resp := &kmsg.StreamsGroupHeartbeatResponse{ErrorCode: r.ErrorCode, ErrorMessage: r.ErrorMessage, MemberEpoch: r.MemberEpoch,
			Status: []kmsg.StreamsGroupHeartbeatResponseStatus{}}
		if r.MemberID != nil {
			resp.MemberID = *r.MemberID
		}
		respond(resp, nil)
	}
	parsed, rejection := streams.ParseHeartbeat(req)
	if rejection != nil {
		h.refuse(&refusal{rejection.Code, rejection.Message})
		return
	}
	h.streams = parsed
	h.kind = &streamsType{topology: parsed.MemberTopology}
	c.ModernHeartbeat(h)
}

// DescribeStreams returns a streams group. It returns false for a group of any other type.
func (c *Coordinator) DescribeStreams(name string) (d kmsg.StreamsGroupDescribeResponseGroup, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[name]
	if g == nil || g.modern == nil {
		return d, false
	}
	modern := g.modern
	topics := c.latestTopics()
	s, ok := modern.kind.(*streamsType)
	if ok {
		d = s.planFor(topics).Describe(modern.sortedMembers())
		d.Group = name
		d.State = modern.state(topics)
		d.Epoch = modern.GroupEpoch
		d.AssignmentEpoch = modern.AssignmentEpoch
	}
	return d, ok
}

func (s *streamsType) planFor(t *Topics) *streams.Plan {
	if s.plan == nil || s.planVersion != t.Version {
		s.plan = s.topology.Plan(func(topic string) int32 { return t.ByName[topic].Partitions })
		s.planVersion = t.Version
		s.endpoints = nil
	}
	return s.plan
}

func (*streamsType) name() string { return streamsProtocol }

// fillUpdate includes the topology if the group is empty, because the catalog may have dropped a group without members and offsets.
func (s *streamsType) fillUpdate(modern *modernGroup, u *consumers.UpdateMembers) {
	u.Type = consumers.StreamsGroupUpdate
	s.endpoints = nil
	if modern.size() == 0 {
		u.Topology = s.topology.Encoded
	}
}

func (s *streamsType) state(t *Topics) string {
	if !s.planFor(t).Ready() {
		return "NotReady"
	}
	return ""
}

func (s *streamsType) ownedPartitions(_ *Topics, h *ModernHeartbeat) []fsm.TP {
	return s.topology.OwnedTasks(h.streams.StreamsGroupHeartbeatRequest)
}

func (s *streamsType) admit(c *Coordinator, g *group, h *ModernHeartbeat, _ *consumers.ModernMember, _ bool) *refusal {
	if rejection := s.planFor(c.topics).ValidateHeartbeat(h.streams); rejection != nil {
		return &refusal{rejection.Code, rejection.Message}
	}
	modern := g.modern
	cfg := c.configOf(g)
	if s.standbys != cfg.standbys {
		s.standbys = cfg.standbys
		modern.topicsVersion = 0 // makes updateTargets compute the hash again
	}
	if modern.size() == 0 {
		modern.initialDelayEnd = time.Now().Add(cfg.initialDelay)
	}
	return nil
}

// needsFullResponse is true if the member joins or may have missed a response. A member reports its tasks after each error.
func (*streamsType) needsFullResponse(h *ModernHeartbeat, m *consumers.ModernMember, owned []fsm.TP) bool {
	return h.MemberEpoch == joinEpoch || h.MemberEpoch != m.Epoch || owned != nil && !slices.Equal(owned, m.Assigned)
}

func (s *streamsType) respond(c *Coordinator, g *group, h *ModernHeartbeat, cfg modernConfig, m *consumers.ModernMember, full bool) {
	modern := g.modern
	plan := s.planFor(c.topics)
	if s.endpoints == nil {
		s.endpoints = plan.Endpoints(modern.sortedMembers())
	}
	input := streams.ResponseInput{Member: m, WithTasks: full, ShutdownMemberID: modern.ShutdownMemberID, Endpoints: s.endpoints}
	if time.Now().Before(modern.initialDelayEnd) {
		input.DelayReason = "initial rebalance delay"
	} else if modern.GroupEpoch > modern.AssignmentEpoch {
		input.DelayReason = "assignment interval"
	}
	resp := plan.Response(h.streams, input)
	resp.HeartbeatIntervalMillis = int32(cfg.heartbeat.Milliseconds())
	h.respondStreams(resp, plan.MissingTopics)
}

func (s *streamsType) inputHash(t *Topics, _ []*consumers.ModernMember) uint64 {
	return t.hash(t.catalogIDs(s.topology.Topics())) + uint64(s.standbys)
}

func (s *streamsType) partitionCount(t *Topics, members []*consumers.ModernMember) int {
	return s.planFor(t).TaskCount(members, s.standbys)
}

func (s *streamsType) assign(t *Topics, members []*consumers.ModernMember) {
	s.planFor(t).Assign(members, s.standbys)
}

func (*streamsType) subscribesTo(*Topics, *consumers.ModernMember, fsm.TP) bool { return true }

// exclusiveResources keeps a task from being active twice, and a process from hosting two copies, which would share one state store.
func (*streamsType) exclusiveResources(m *consumers.ModernMember, task fsm.TP) []resource {
	all := []resource{{streams.ActiveOf(task), true, m.Streams.Process}}
	if task == streams.ActiveOf(task) {
		all = append(all, resource{tp: task})
	}
	return all
}

func (s *streamsType) assignmentUnit(t *Topics, tp fsm.TP) (fsm.TP, bool) {
	return s.topology.TaskOf(t.names[tp.Topic], tp.Partition)
}

func (s *streamsType) forEachSubscription(modern *modernGroup, visit func([]string)) {
	if modern.size() > 0 {
		visit(s.topology.Inputs())
	}
}
