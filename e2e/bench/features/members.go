package features

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The member epochs with which a member joins and leaves.
const (
	joinEpoch  = 0
	leaveEpoch = -1
)

// groupProtocol is one of the protocols in which the coordinator computes the assignment.
type groupProtocol struct {
	name      string
	heartbeat func(group, member string, epoch int32, topic string) kmsg.Request
	describe  func(groups []string) kmsg.Request
}

var (
	consumerProtocol = groupProtocol{name: "consumer", heartbeat: consumerHeartbeat,
		describe: func(groups []string) kmsg.Request { return &kmsg.ConsumerGroupDescribeRequest{Groups: groups} }}
	shareProtocol = groupProtocol{name: "share", heartbeat: shareHeartbeat,
		describe: func(groups []string) kmsg.Request { return &kmsg.ShareGroupDescribeRequest{GroupIDs: groups} }}
	streamsProtocol = groupProtocol{name: "streams", heartbeat: streamsHeartbeat,
		describe: func(groups []string) kmsg.Request { return &kmsg.StreamsGroupDescribeRequest{Groups: groups} }}
)

func memberFeatures() []*Feature {
	all := slices.Clone(classicFeatures)
	for _, p := range []groupProtocol{consumerProtocol, shareProtocol, streamsProtocol} {
		heartbeat := kmsg.Key(p.heartbeat("", "", joinEpoch, "").Key())
		describe := kmsg.Key(p.describe(nil).Key())
		all = append(all,
			&Feature{Name: p.name + "-join", Title: heartbeat.Name() + " of # new members at once", APIs: keys(heartbeat), Many: 50, Prepare: p.joining},
			&Feature{Name: p.name + "-describe", Title: describe.Name() + " of # groups", APIs: keys(describe), Many: 100, Prepare: p.describing})
	}
	return all
}

func consumerHeartbeat(group, member string, epoch int32, topic string) kmsg.Request {
	req := &kmsg.ConsumerGroupHeartbeatRequest{Group: group, MemberID: member, MemberEpoch: epoch, RebalanceTimeoutMillis: 60_000}
	if epoch == joinEpoch {
		req.SubscribedTopicNames = []string{topic}
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	return req
}

func shareHeartbeat(group, member string, epoch int32, topic string) kmsg.Request {
	req := &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: member, MemberEpoch: epoch}
	if epoch == joinEpoch {
		req.SubscribedTopicNames = []string{topic}
	}
	return req
}

func streamsHeartbeat(group, member string, epoch int32, topic string) kmsg.Request {
	req := &kmsg.StreamsGroupHeartbeatRequest{Group: group, MemberID: member, MemberEpoch: epoch, RebalanceTimeoutMillis: 60_000}
	if epoch == joinEpoch {
		req.ProcessID = &member
		req.ActiveTasks = []kmsg.TaskIDs{}
		req.StandbyTasks = []kmsg.TaskIDs{}
		req.WarmupTasks = []kmsg.TaskIDs{}
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "0", SourceTopics: []string{topic}}}}
	}
	return req
}

// byCoordinator returns the groups of each coordinator. The rows route their requests themselves, because franz-go
// does not route those of streams groups.
func (s *Session) byCoordinator(groups ...string) map[int][]string {
	s.awaitCoordinators()
	found := map[int][]string{}
	for _, c := range s.askAt(1, &kmsg.FindCoordinatorRequest{CoordinatorKeys: groups}).(*kmsg.FindCoordinatorResponse).Coordinators {
		found[int(c.NodeID)] = append(found[int(c.NodeID)], c.Key)
	}
	return found
}

// joining times the first heartbeats of a new group's members. Their assignments depend on the heartbeat interval, and are not awaited.
func (p groupProtocol) joining(s *Session, n int) Operation {
	t, clients := s.wholeTopic(n), s.clients(n)
	members := numbered("member", n)
	var group string
	var coordinator int
	sendAll := func(request func(i int) kmsg.Request) {
		s.together(n, func(i int) error {
			_, err := send(clients[i].Broker(coordinator), request(i))
			return err
		})
	}

	return Operation{
		Before: func() {
			group = freshName()
			for id := range s.byCoordinator(group) {
				coordinator = id
			}
			sendAll(func(int) kmsg.Request { return allOffsetsRequest(group) }) // opens the connections
		},
		Timed: func() {
			sendAll(func(i int) kmsg.Request { return p.heartbeat(group, members[i], joinEpoch, t.name) })
		},
		After: func() {
			s.must(wantItems(s.askAt(int32(coordinator), p.describe([]string{group})), "Members", n))
			sendAll(func(i int) kmsg.Request { return p.heartbeat(group, members[i], leaveEpoch, t.name) })
		},
	}
}

func (p groupProtocol) describing(s *Session, n int) Operation {
	t := s.topic(1)
	groups := s.byCoordinator(numbered(freshName(), n)...)
	ids := slices.Collect(maps.Keys(groups))
	heartbeats := func(epoch int32) {
		for id, own := range groups {
			for _, group := range own {
				s.askAt(int32(id), p.heartbeat(group, "member", epoch, t.name))
			}
		}
	}
	heartbeats(joinEpoch)
	s.t.Cleanup(func() { heartbeats(leaveEpoch) })

	return Operation{Timed: func() {
		s.together(len(ids), func(i int) error {
			resp, err := send(s.admin.Broker(ids[i]), p.describe(groups[ids[i]]))
			if err != nil {
				return err
			}
			return wantItems(resp, "Members", len(groups[ids[i]]))
		})
	}}
}
