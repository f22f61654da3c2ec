package features

import (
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

// joining times the first heartbeats of a new group's members. Their assignments depend on the heartbeat interval, and are not awaited.
func (p groupProtocol) joining(s *Session, n int) Operation {
	t, clients := s.topic(n), s.clients(n)
	members := numbered("member", n)
	var group string
	sendAll := func(request func(i int) kmsg.Request) {
		s.together(n, func(i int) error {
			_, err := send(clients[i], request(i))
			return err
		})
	}

	return Operation{
		Before: func() {
			group = freshName()
			// Each client finds the coordinator, and connects to it.
			sendAll(func(int) kmsg.Request { return allOffsetsRequest(group) })
		},
		Timed: func() {
			sendAll(func(i int) kmsg.Request { return p.heartbeat(group, members[i], joinEpoch, t.name) })
		},
		After: func() {
			s.must(wantItems(s.ask(p.describe([]string{group})), "Members", n))
			sendAll(func(i int) kmsg.Request { return p.heartbeat(group, members[i], leaveEpoch, t.name) })
		},
	}
}

func (p groupProtocol) describing(s *Session, n int) Operation {
	t, groups := s.topic(1), numbered(freshName(), n)
	p.sendToEach(s, groups, joinEpoch, t)
	s.t.Cleanup(func() { p.sendToEach(s, groups, leaveEpoch, t) })
	return s.repeating(s.ask, p.describe(groups), "Members", n)
}

// sendToEach sends a heartbeat for the only member of each group.
func (p groupProtocol) sendToEach(s *Session, groups []string, epoch int32, t topic) {
	s.together(len(groups), func(i int) error {
		_, err := send(s.admin, p.heartbeat(groups[i], "member", epoch, t.name))
		return err
	})
}
