package features

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var classicFeatures = []*Feature{
	{Name: "rebalance", Title: "JoinGroup and SyncGroup of # members, until each has its assignment", APIs: keys(kmsg.JoinGroup, kmsg.SyncGroup),
		Many: 50, Prepare: rebalance},
	{Name: "heartbeat", Title: "Heartbeat of # members at once", APIs: keys(kmsg.Heartbeat), Many: 50, Prepare: heartbeat},
	{Name: "leave-group", Title: "LeaveGroup of # members", APIs: keys(kmsg.LeaveGroup), Many: 50, Prepare: leaveGroup},
}

// classicGroup is a group of the classic protocol. Its members send bare requests, so that no client's timers are measured.
type classicGroup struct {
	*Session
	clients    []*kgo.Client // one for each member
	name       string
	ids        []string
	generation int32
}

// form makes a new group stable. The first member is alone at first, and rejoins when all others wait for it.
func (g *classicGroup) form() {
	g.name = freshName()
	g.ids = make([]string, len(g.clients))
	g.must(g.register(0))
	g.ask(g.joinRequest(0))
	g.together(len(g.ids)-1, func(i int) error { return g.register(1 + i) })

	others := make(chan error, len(g.ids))
	for i := 1; i < len(g.ids); i++ {
		go func() { others <- g.rejoin(i) }()
	}
	g.Await("all members to join", func(context.Context) error {
		resp, err := send(g.admin, &kmsg.DescribeGroupsRequest{Groups: []string{g.name}})
		if err != nil {
			return err
		}
		return wantItems(resp, "Members", len(g.ids))
	})
	g.must(g.rejoin(0))
	for range len(g.ids) - 1 {
		g.must(<-others)
	}
}

// register gets member i its id.
func (g *classicGroup) register(i int) error {
	resp, err := send(g.clients[i], g.joinRequest(i), kerr.MemberIDRequired.Code)
	if err == nil {
		g.ids[i] = resp.(*kmsg.JoinGroupResponse).MemberID
	}
	return err
}

// joinRequest has new metadata each time, which makes the coordinator begin a rebalance.
func (g *classicGroup) joinRequest(i int) kmsg.Request {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"single"}, UserData: []byte(freshName())}
	return &kmsg.JoinGroupRequest{Group: g.name, MemberID: g.ids[i], SessionTimeoutMillis: 45_000, RebalanceTimeoutMillis: 60_000,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}}
}

// rejoin returns when member i has its assignment in the next generation.
func (g *classicGroup) rejoin(i int) error {
	resp, err := send(g.clients[i], g.joinRequest(i))
	if err != nil {
		return err
	}
	joined := resp.(*kmsg.JoinGroupResponse)
	if i == 0 {
		g.generation = joined.Generation
	}

	req := &kmsg.SyncGroupRequest{Group: g.name, MemberID: g.ids[i], Generation: joined.Generation, ProtocolType: joined.ProtocolType, Protocol: joined.Protocol}
	for _, m := range joined.Members {
		req.GroupAssignment = append(req.GroupAssignment,
			kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: new(kmsg.ConsumerMemberAssignment).AppendTo(nil)})
	}
	if resp, err = send(g.clients[i], req); err != nil {
		return err
	}
	if len(resp.(*kmsg.SyncGroupResponse).MemberAssignment) == 0 {
		return fmt.Errorf("member %d of %s has no assignment", i, g.name)
	}
	return nil
}

func (g *classicGroup) leave() {
	members := each(g.ids, func(id string) kmsg.LeaveGroupRequestMember { return kmsg.LeaveGroupRequestMember{MemberID: id} })
	g.must(wantItems(g.ask(&kmsg.LeaveGroupRequest{Group: g.name, Members: members}), "Members", len(members)))
}

// stableGroup returns a group whose members leave when the row ends. Otherwise their sessions would expire during another row.
func (s *Session) stableGroup(members int) *classicGroup {
	g := &classicGroup{Session: s, clients: s.clients(members)}
	g.form()
	s.t.Cleanup(g.leave)
	return g
}

func rebalance(s *Session, n int) Operation {
	g := s.stableGroup(n)
	return Operation{Timed: func() { s.together(n, g.rejoin) }}
}

func heartbeat(s *Session, n int) Operation {
	g := s.stableGroup(n)
	return Operation{Timed: func() {
		s.together(n, func(i int) error {
			_, err := send(g.clients[i], &kmsg.HeartbeatRequest{Group: g.name, MemberID: g.ids[i], Generation: g.generation})
			return err
		})
	}}
}

func leaveGroup(s *Session, n int) Operation {
	g := &classicGroup{Session: s, clients: s.clients(n)}
	return Operation{Before: g.form, Timed: g.leave}
}
