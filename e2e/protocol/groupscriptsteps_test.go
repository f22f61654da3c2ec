//go:build e2e

package protocol

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// step chooses what a member does next, or its next process, and makes the request
// for each side; nil if it would do nothing now.
func (s *groupScript) step(m *scriptMember) (what string, make func(side int) kmsg.Request, by *scriptMember) {
	if s.rng.IntN(20) == 0 { // another process of it begins
		next := &scriptMember{name: m.name + "'", instance: m.instance, generation: [2]int32{-1, -1}}
		s.members[slices.Index(s.members, m)] = next
		m = next
	}
	what, make = s.choose(m)
	return what, make, m
}

func (s *groupScript) choose(m *scriptMember) (string, func(side int) kmsg.Request) {
	switch n := s.rng.IntN(20); {
	case n < 7 && m.waits == nil:
		return s.join(m)
	case n < 12 && m.waits == nil && m.generation[0] >= 0:
		return m.name + " syncs", func(i int) kmsg.Request { return s.sync(m, i) }
	case n < 14:
		late := int32(s.rng.IntN(8) / 7)
		return fmt.Sprintf("%s sends a heartbeat, %d generations late", m.name, late), func(i int) kmsg.Request {
			r := kmsg.NewPtrHeartbeatRequest()
			r.Version, r.Group, r.MemberID, r.InstanceID, r.Generation = s.versions[2], s.group, m.id[i], m.instance, m.generation[i]-late
			return r
		}
	case n < 15 && !s.neverAnswered(m):
		return m.name + " leaves", func(i int) kmsg.Request { return s.leave(m, i) }
	case n < 18:
		return s.commit(m)
	case s.rng.IntN(6) == 0:
		return "the group is deleted", func(int) kmsg.Request {
			r := kmsg.NewPtrDeleteGroupsRequest()
			r.Version, r.Groups = 2, []string{s.group}
			return r
		}
	}
	return "", nil
}

func (s *groupScript) join(m *scriptMember) (string, func(int) kmsg.Request) {
	offered := [][]string{{"range"}, {"range", "sticky"}, {"sticky", "range"}, {"sticky"}}[s.rng.IntN(40)/13]
	m.offers = offered
	protocolType := []string{"consumer", "connect"}[s.rng.IntN(30)/29]
	return fmt.Sprintf("%s joins %s with %v", m.name, protocolType, offered), func(i int) kmsg.Request {
		r := kmsg.NewPtrJoinGroupRequest()
		r.Version, r.Group, r.MemberID, r.InstanceID, r.ProtocolType = s.versions[0], s.group, m.id[i], m.instance, protocolType
		r.SessionTimeoutMillis, r.RebalanceTimeoutMillis = 60_000, 60_000
		subscription := kmsg.ConsumerMemberMetadata{Topics: []string{scriptTopic}, UserData: []byte(m.name)}
		for _, p := range offered {
			r.Protocols = append(r.Protocols, kmsg.JoinGroupRequestProtocol{Name: p, Metadata: subscription.AppendTo(nil)})
		}
		return r
	}
}

func (s *groupScript) sync(m *scriptMember, side int) kmsg.Request {
	r := kmsg.NewPtrSyncGroupRequest()
	r.Version, r.Group, r.MemberID, r.InstanceID, r.Generation = s.versions[1], s.group, m.id[side], m.instance, m.generation[side]
	r.ProtocolType, r.Protocol = new("consumer"), m.protocol[side]
	for _, o := range s.members {
		if o.id[side] != "" {
			r.GroupAssignment = append(r.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: o.id[side], MemberAssignment: []byte("for " + o.name)})
		}
	}
	return r
}

func (s *groupScript) leave(m *scriptMember, side int) kmsg.Request {
	r := kmsg.NewPtrLeaveGroupRequest()
	r.Version, r.Group = s.versions[3], s.group
	if r.MemberID = m.id[side]; r.Version >= 3 {
		r.Members = []kmsg.LeaveGroupRequestMember{{MemberID: m.id[side], InstanceID: m.instance}}
	}
	return r
}

func (s *groupScript) commit(m *scriptMember) (string, func(int) kmsg.Request) {
	tool := s.rng.IntN(4) == 0
	return fmt.Sprintf("%s commits, as a tool: %v", m.name, tool), func(i int) kmsg.Request {
		r := kmsg.NewPtrOffsetCommitRequest()
		r.Version, r.Group, r.Generation = s.versions[4], s.group, -1
		if !tool {
			r.MemberID, r.InstanceID, r.Generation = m.id[i], m.instance, m.generation[i]
		}
		r.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: scriptTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}}}
		return r
	}
}

// compare takes the responses that either side has given. The other must give the same
// ones, and no other.
func (s *groupScript) compare() error {
	s.sides[1].quiet()
	if err := s.meet(); err != nil || s.undecided {
		return err
	}
	var open []*asked
	for _, a := range s.asked {
		if a.patient && len(a.answers[0])+len(a.answers[1]) == 0 {
			open = append(open, a)
			continue
		}
		var got [2]kmsg.Response
		var errs [2]error
		for i := range got {
			got[i], errs[i] = receive(s.ctx, a.answers[i])
		}
		switch {
		case errs[0] != nil:
			return fmt.Errorf("%s: we answered %s, the broker: %w", a.what, s.show(got[1], 1), errs[0])
		case errs[1] != nil:
			return fmt.Errorf("%s: the broker answered %s, we: %w", a.what, s.show(got[0], 0), errs[1])
		}
		if err := s.same(a, got[0], got[1]); err != nil {
			return err
		}
	}
	s.asked = open
	return nil
}

func (s *groupScript) same(a *asked, kafkas, ours kmsg.Response) error {
	if a.by.waits == a {
		a.by.waits = nil
	}
	for i, r := range []kmsg.Response{kafkas, ours} {
		if j, ok := r.(*kmsg.JoinGroupResponse); ok && j.MemberID != "" {
			s.names[i][j.MemberID] = a.by.name
			a.by.id[i], a.by.generation[i], a.by.protocol[i] = j.MemberID, j.Generation, j.Protocol
			a.by.leads[i] = j.LeaderID == j.MemberID
		}
	}
	if j, ok := kafkas.(*kmsg.JoinGroupResponse); ok && s.chosen(j, 0) != s.chosen(ours.(*kmsg.JoinGroupResponse), 1) {
		s.undecided = true // the broker takes any member, and any protocol of equal votes
		return nil
	}
	x, y := s.show(kafkas, 0), s.show(ours, 1)
	s.log = append(s.log, "    "+a.what+": "+x)
	if x != y {
		return fmt.Errorf("%s: the broker answered\n%s\nand we\n%s", a.what, x, y)
	}
	return nil
}

// chosen is what a coordinator decides by itself.
func (s *groupScript) chosen(r *kmsg.JoinGroupResponse, side int) string {
	if r.Protocol == nil {
		return ""
	}
	return s.names[side][r.LeaderID] + " " + *r.Protocol
}

// show prints what a response says, with names in place of ids.
func (s *groupScript) show(r kmsg.Response, side int) string {
	name := func(id string) string {
		if n := s.names[side][id]; n != "" || id == "" {
			return n
		}
		return "somebody"
	}
	text := func(p *string) string {
		if p == nil {
			return "null"
		}
		return strconv.Quote(*p)
	}
	var members []string
	head := ""
	switch r := r.(type) {
	case *kmsg.JoinGroupResponse:
		head = fmt.Sprintf("code %d, generation %d, type %s, protocol %s, leader %s, member %s, skip %v", r.ErrorCode, r.Generation,
			text(r.ProtocolType), text(r.Protocol), name(r.LeaderID), name(r.MemberID), r.SkipAssignment)
		for _, m := range r.Members {
			members = append(members, fmt.Sprintf("%s %s %q", name(m.MemberID), text(m.InstanceID), m.ProtocolMetadata))
		}
	case *kmsg.SyncGroupResponse:
		head = fmt.Sprintf("code %d, type %s, protocol %s, assignment %q", r.ErrorCode, text(r.ProtocolType), text(r.Protocol), r.MemberAssignment)
	case *kmsg.HeartbeatResponse:
		head = fmt.Sprint("code ", r.ErrorCode)
	case *kmsg.LeaveGroupResponse:
		head = fmt.Sprint("code ", r.ErrorCode)
		for _, m := range r.Members {
			members = append(members, fmt.Sprintf("%s %s %d", name(m.MemberID), text(m.InstanceID), m.ErrorCode))
		}
	case *kmsg.OffsetCommitResponse:
		head = fmt.Sprint("code ", r.Topics[0].Partitions[0].ErrorCode)
	case *kmsg.DeleteGroupsResponse:
		head = fmt.Sprint("code ", r.Groups[0].ErrorCode)
	case *kmsg.DescribeGroupsResponse:
		g := r.Groups[0]
		head = fmt.Sprintf("code %d, %s, type %q, protocol %q", g.ErrorCode, g.State, g.ProtocolType, g.Protocol)
		for _, m := range g.Members {
			members = append(members, fmt.Sprintf("%s %s %q %q", name(m.MemberID), text(m.InstanceID), m.ProtocolMetadata, m.MemberAssignment))
		}
	}
	slices.Sort(members)
	return strings.Join(append([]string{head}, members...), "; ")
}
