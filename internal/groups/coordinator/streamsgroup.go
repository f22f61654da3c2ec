package coordinator

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/groups/coordinator/streams"
)

// streamsProtocol is the protocol type of streams groups, and the name of their type.
const streamsProtocol = "streams"

// streamsType is the groupType of a streams group (KIP-1071), with the rules of package streams. Each group has its
// own.
type streamsType struct {
	topology *streams.Topology
	standbys int

	plan      *streams.Plan
	planned   uint64             // version of the plan's topics
	endpoints *streams.Endpoints // nil when the members or the plan have changed
}

func loadStreams(encoded []byte) (groupType, error) {
	t, err := streams.ReadTopology(encoded)
	return &streamsType{topology: t}, err
}

// StreamsHeartbeat is EpochHeartbeat for a streams group. respond also gets the internal topics that are missing, which
// it must not modify.
func (c *Coordinator) StreamsHeartbeat(req *kmsg.StreamsGroupHeartbeatRequest, from Client,
	respond func(*kmsg.StreamsGroupHeartbeatResponse, []kmsg.CreateTopicsRequestTopic)) {
	h := &EpochHeartbeat{Client: from, respondStreams: respond, shutdown: req.ShutdownApplication,
		ConsumerGroupHeartbeatRequest: &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: req.Group, MemberID: req.MemberID,
			MemberEpoch: req.MemberEpoch, InstanceID: req.InstanceID, RackID: req.RackID, RebalanceTimeoutMillis: req.RebalanceTimeoutMillis,
			SubscribedTopicNames: []string{}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}}
	h.Respond = func(r *kmsg.ConsumerGroupHeartbeatResponse) { // refusals, and members that have left
		resp := &kmsg.StreamsGroupHeartbeatResponse{ErrorCode: r.ErrorCode, ErrorMessage: r.ErrorMessage, MemberEpoch: r.MemberEpoch,
			Status: []kmsg.StreamsGroupHeartbeatResponseStatus{}}
		if r.MemberID != nil {
			resp.MemberID = *r.MemberID
		}
		respond(resp, nil)
	}
	read, p := streams.Read(req)
	if p != nil {
		h.refuse(&refusal{p.Code, p.Message})
		return
	}
	h.streams, h.kind = read, &streamsType{topology: read.Runs}
	c.EpochHeartbeat(h)
}

// DescribeStreams returns a streams group. It returns false for any other.
func (c *Coordinator) DescribeStreams(name string) (d kmsg.StreamsGroupDescribeResponseGroup, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[name]
	if g == nil || g.epochs == nil {
		return d, false
	}
	e, topics := g.epochs, c.latestTopics()
	s, ok := e.kind.(*streamsType)
	if ok {
		d = s.planFor(topics).Describe(e.sorted())
		d.Group, d.State, d.Epoch, d.AssignmentEpoch = name, e.state(topics), e.Group, e.Target
	}
	return d, ok
}

func (s *streamsType) planFor(t *Topics) *streams.Plan {
	if s.plan == nil || s.planned != t.Version {
		s.plan, s.planned, s.endpoints = s.topology.Plan(func(topic string) int32 { return t.ByName[topic].Partitions }), t.Version, nil
	}
	return s.plan
}

func (*streamsType) name() string { return streamsProtocol }

// mark includes the topology whenever the group is empty, because the catalog may have dropped a group without members and
// offsets.
func (s *streamsType) mark(e *modernGroup, u *consumers.UpdateMembers) {
	if u.Of, s.endpoints = consumers.OfStreamsGroup, nil; e.size() == 0 {
		u.Topology = s.topology.Encoded
	}
}

func (s *streamsType) state(t *Topics) string {
	if !s.planFor(t).Ready() {
		return "NotReady"
	}
	return ""
}

func (s *streamsType) owned(_ *Topics, h *EpochHeartbeat) []fsm.TP {
	return s.topology.Owned(h.streams.StreamsGroupHeartbeatRequest)
}

func (s *streamsType) admit(c *Coordinator, g *group, h *EpochHeartbeat, _ *consumers.EpochMember, _ bool) *refusal {
	// An older node would end the application as soon as it became the coordinator.
	if h.InstanceID != nil && h.MemberEpoch == epochJoins && !c.settings().StaticStreams {
		return refused(kerr.InvalidRequest, "Static membership is not supported until all nodes are upgraded.")
	}

	if p := s.planFor(c.topics).Admit(h.streams); p != nil {
		return &refusal{p.Code, p.Message}
	}
	e, t := g.epochs, c.timingOf(g)
	if s.standbys != t.standbys {
		s.standbys, e.topics = t.standbys, 0 // the hash is out of date
	}
	if e.size() == 0 {
		e.delayed = time.Now().Add(t.initialDelay)
	}
	return nil
}

// wantsAssignment holds for a member that may have missed a response. It reports its tasks after each error.
func (*streamsType) wantsAssignment(h *EpochHeartbeat, m *consumers.EpochMember, owned []fsm.TP) bool {
	return h.MemberEpoch == epochJoins || h.MemberEpoch != m.Epoch || owned != nil && !slices.Equal(owned, m.Assigned)
}

func (s *streamsType) respond(c *Coordinator, g *group, h *EpochHeartbeat, t timing, m *consumers.EpochMember, assignment bool) {
	e, plan := g.epochs, s.planFor(c.topics)
	if s.endpoints == nil {
		s.endpoints = plan.Endpoints(e.sorted())
	}
	news := streams.News{Member: m, Tasks: assignment, Shutdown: e.Shutdown, Endpoints: s.endpoints}
	if time.Now().Before(e.delayed) {
		news.Delay = "initial rebalance delay"
	} else if e.Group > e.Target {
		news.Delay = "assignment interval"
	}
	resp := plan.Response(h.streams, news)
	resp.HeartbeatIntervalMillis = int32(t.heartbeat.Milliseconds())
	h.respondStreams(resp, plan.Missing)
}

func (s *streamsType) hash(t *Topics, _ []*consumers.EpochMember) uint64 {
	return t.hash(t.numbers(s.topology.Topics())) + uint64(s.standbys)
}

func (s *streamsType) partitions(t *Topics, members []*consumers.EpochMember) int {
	return s.planFor(t).Tasks(members, s.standbys)
}

func (s *streamsType) assign(t *Topics, members []*consumers.EpochMember) {
	s.planFor(t).Assign(members, s.standbys)
}

func (*streamsType) reads(*Topics, *consumers.EpochMember, fsm.TP) bool { return true }

// claims keeps a task from being active twice, and a process from hosting two copies of it, which would share one state store.
func (*streamsType) claims(m *consumers.EpochMember, task fsm.TP) []claim {
	all := []claim{{streams.ActiveOf(task), true, m.Streams.Process}}
	if task == streams.ActiveOf(task) {
		all = append(all, claim{tp: task})
	}
	return all
}

func (s *streamsType) assignedAs(t *Topics, tp fsm.TP) (fsm.TP, bool) {
	return s.topology.TaskOf(t.names[tp.Topic], tp.Partition)
}

func (s *streamsType) subscriptions(e *modernGroup, note func([]string)) {
	if e.size() > 0 {
		note(s.topology.Inputs())
	}
}
