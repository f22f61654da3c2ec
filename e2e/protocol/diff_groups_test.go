//go:build e2e

package protocol

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// joinVersion and syncVersion are those by which groups are prepared.
const joinVersion, syncVersion = 3, 2

// of is a name that only this API and version use.
func (r *recorder) of(name string) string {
	return fmt.Sprintf("%s-%s-%d", strings.ToLower(kmsg.NameForKey(r.key)), name, r.version)
}

func joinRequest(group, member string) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group, req.MemberID, req.ProtocolType = group, member, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 300_000, 300_000
	subscription := kmsg.NewConsumerMemberMetadata()
	subscription.Topics = []string{"read"}
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name, p.Metadata = "range", subscription.AppendTo(nil)
	req.Protocols = append(req.Protocols, p)
	return req
}

func syncRequest(group, member string, generation int32) *kmsg.SyncGroupRequest {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Group, req.MemberID, req.Generation = group, member, generation
	req.ProtocolType, req.Protocol = new("consumer"), new("range")
	assignment := kmsg.NewConsumerMemberAssignment()
	a := kmsg.NewSyncGroupRequestGroupAssignment()
	a.MemberID, a.MemberAssignment = member, assignment.AppendTo(nil)
	req.GroupAssignment = append(req.GroupAssignment, a)
	return req
}

// remember keeps the member id that a coordinator has given.
func remember(group string) func(context.Context, *harness.Side, kmsg.Response) error {
	return func(_ context.Context, s *harness.Side, resp kmsg.Response) error {
		if j, ok := resp.(*kmsg.JoinGroupResponse); ok {
			s.Members[group] = j.MemberID
		}
		return nil
	}
}

// joined prepares a group of one member, which has its assignment if synced.
func (r *recorder) joined(group string, synced bool) {
	r.prepare(joinVersion, func(*harness.Side) kmsg.Request { return joinRequest(group, "") }).after = remember(group)
	if synced {
		r.prepare(syncVersion, func(s *harness.Side) kmsg.Request { return syncRequest(group, s.Members[group], 1) })
	}
}

// left prepares that the member of a group is gone.
func (r *recorder) left(group string) {
	r.prepare(2, func(s *harness.Side) kmsg.Request {
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Group, req.MemberID = group, s.Members[group]
		return req
	})
}

func joinGroupScript(r *recorder) {
	group := r.of("good")
	r.add("a new member", joinRequest(group, "")).after = remember(group)
	if r.version >= 4 {
		r.addFor("a new member, with its id", func(s *harness.Side) kmsg.Request { return joinRequest(group, s.Members[group]) })
	}
	r.addFor("a member, again", func(s *harness.Side) kmsg.Request { return joinRequest(group, s.Members[group]) })
	join := func(name, group, member string, change func(*kmsg.JoinGroupRequest)) {
		req := joinRequest(group, member)
		if change != nil {
			change(req)
		}
		r.add(name, req)
	}
	join("an unknown member", group, "nobody", nil)
	join("an unknown member of an unknown group", r.of("unknown"), "nobody", nil)
	join("no group", "", "", nil)
	join("a short session", r.of("short"), "", func(q *kmsg.JoinGroupRequest) { q.SessionTimeoutMillis = 1 })
	join("another kind of group", group, "", func(q *kmsg.JoinGroupRequest) { q.ProtocolType = "connect" })
	join("no common protocol", group, "", func(q *kmsg.JoinGroupRequest) { q.Protocols[0].Name = "other" })
	joinGroupWaits(r)
	join("no protocol", r.of("none"), "", func(q *kmsg.JoinGroupRequest) { q.Protocols = nil })
	if r.version >= 5 {
		join("a static member", r.of("static"), "", func(q *kmsg.JoinGroupRequest) { q.InstanceID = new("one") })
		join("an unknown static member", r.of("static"), "nobody", func(q *kmsg.JoinGroupRequest) { q.InstanceID = new("two") })
		join("a static member without a name", r.of("nameless"), "", func(q *kmsg.JoinGroupRequest) { q.InstanceID = new("") })
	}
}

func syncGroupScript(r *recorder) {
	group := r.of("good")
	r.joined(group, false)
	r.addFor("a member", func(s *harness.Side) kmsg.Request { return syncRequest(group, s.Members[group], 1) })
	r.addFor("another generation", func(s *harness.Side) kmsg.Request { return syncRequest(group, s.Members[group], 7) })
	r.add("an unknown member", syncRequest(group, "nobody", 1))
	r.add("unknown group", syncRequest(r.of("unknown"), "nobody", 1))
	r.add("no group", syncRequest("", "nobody", 1))
	syncGroupWaits(r)
	if r.version >= 5 {
		r.addFor("another protocol", func(s *harness.Side) kmsg.Request {
			req := syncRequest(group, s.Members[group], 1)
			req.Protocol = new("other")
			return req
		})
	}
}

func heartbeatScript(r *recorder) {
	group := r.of("good")
	r.joined(group, true)
	beat := func(name, group string, generation int32, member func(*harness.Side) string) {
		r.addFor(name, func(s *harness.Side) kmsg.Request {
			req := kmsg.NewPtrHeartbeatRequest()
			req.Group, req.Generation, req.MemberID = group, generation, member(s)
			return req
		})
	}
	known, unknown := func(s *harness.Side) string { return s.Members[group] }, func(*harness.Side) string { return "nobody" }
	beat("a member", group, 1, known)
	beat("another generation", group, 7, known)
	beat("an unknown member", group, 1, unknown)
	beat("unknown group", r.of("unknown"), 1, unknown)
	beat("no group", "", 1, unknown)
}

func leaveGroupScript(r *recorder) {
	group := r.of("good")
	r.joined(group, true)
	leave := func(name, group string, members func(*harness.Side) []string) {
		r.addFor(name, func(s *harness.Side) kmsg.Request {
			req := kmsg.NewPtrLeaveGroupRequest()
			req.Group = group
			for _, id := range members(s) {
				req.MemberID = id
				m := kmsg.NewLeaveGroupRequestMember()
				m.MemberID = id
				req.Members = append(req.Members, m)
			}
			return req
		})
	}
	known := func(s *harness.Side) []string { return []string{s.Members[group]} }
	unknown := func(*harness.Side) []string { return []string{"nobody"} }
	leave("an unknown member", group, unknown)
	leave("unknown group", r.of("unknown"), unknown)
	leave("no group", "", unknown)
	leave("a member", group, known)
	leave("a member that has left", group, known)
	if r.version >= 3 {
		leave("nobody", group, func(*harness.Side) []string { return nil })
	}
}

func describeGroupsScript(r *recorder) {
	full, empty, alone := r.of("full"), r.of("empty"), r.of("alone")
	r.joined(full, true)
	r.joined(empty, true)
	r.left(empty)
	r.committed(alone)
	describe := func(name string, groups ...string) *exchange {
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.Groups = groups
		if r.version >= 3 {
			with := *req
			with.IncludeAuthorizedOperations = true
			r.add(name+", with operations", &with)
		}
		return r.add(name, req)
	}
	describe("members", full)
	describe("no members, never committed", empty)
	describe("never any members", alone)
	describe("unknown", r.of("unknown"))
	describe("the empty name", "")
	describe("three", full, alone, r.of("unknown"))
	describe("none")
}

func listGroupsScript(r *recorder) {
	full, alone := r.of("full"), r.of("alone")
	r.joined(full, true)
	r.committed(alone)
	list := func(name string, states, types []string) {
		req := kmsg.NewPtrListGroupsRequest()
		req.StatesFilter, req.TypesFilter = states, types
		r.add(name, req)
	}
	list("all", nil, nil)
	if r.version >= 4 {
		list("stable", []string{"Stable"}, nil)
		list("empty", []string{"empty"}, nil)
		list("unknown state", []string{"NoSuch"}, nil)
	}
	if r.version >= 5 {
		list("classic", nil, []string{"classic"})
		list("consumer", nil, []string{"consumer"})
		list("unknown type", nil, []string{"NoSuch"})
	}
}

func deleteGroupsScript(r *recorder) {
	full, empty, alone := r.of("full"), r.of("empty"), r.of("alone")
	r.joined(full, true)
	r.joined(empty, true)
	r.left(empty)
	r.committed(alone)
	drop := func(name string, groups ...string) {
		req := kmsg.NewPtrDeleteGroupsRequest()
		req.Groups = groups
		r.add(name, req)
	}
	drop("members", full)
	drop("no members, never committed", empty)
	drop("never any members", alone)
	drop("deleted", alone)
	drop("unknown", r.of("unknown"))
	drop("the empty name", "")
	drop("none")
}

func offsetDeleteScript(r *recorder) {
	full, alone := r.of("full"), r.of("alone")
	r.joined(full, true)
	r.committed(alone)
	drop := func(name, group, topic string, partition int32) {
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group = group
		p := kmsg.NewOffsetDeleteRequestTopicPartition()
		p.Partition = partition
		t := kmsg.NewOffsetDeleteRequestTopic()
		t.Topic, t.Partitions = topic, append(t.Partitions, p)
		req.Topics = append(req.Topics, t)
		r.add(name, req)
	}
	drop("committed", alone, "read", 0)
	drop("not committed", alone, "read", 1)
	drop("unknown topic", alone, "unknown", 0)
	drop("unknown partition", alone, "read", 99)
	drop("a topic that is read", full, "read", 0)
	drop("a topic that is not read", full, "write", 0)
	drop("unknown group", r.of("unknown"), "read", 0)
	drop("the empty name", "", "read", 0)
}

// consumerHeartbeat is a heartbeat of a member of the consumer protocol that says
// everything about itself.
func consumerHeartbeat(group, member string, epoch int32, topics ...string) *kmsg.ConsumerGroupHeartbeatRequest {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch = group, member, epoch
	req.RebalanceTimeoutMillis, req.SubscribedTopicNames = 10_000, append([]string{}, topics...)
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	return req
}

func consumerGroupHeartbeatScript(r *recorder) {
	group, classic := r.of("epochs"), r.of("full")
	r.joined(classic, true)
	r.add("a member joins", consumerHeartbeat(group, "m1", 0, "read"))
	r.add("an epoch too far", consumerHeartbeat(group, "m1", 9, "read"))
	r.add("an unknown member", consumerHeartbeat(group, "m2", 1, "read"))
	r.add("no topics", consumerHeartbeat(group, "m1", 0))
	r.add("an unknown topic", consumerHeartbeat(group, "m1", 0, "unknown"))
	odd := func(name string, change func(*kmsg.ConsumerGroupHeartbeatRequest)) {
		req := consumerHeartbeat(group, "m1", 0, "read")
		change(req)
		r.add(name, req)
	}
	odd("no group", func(q *kmsg.ConsumerGroupHeartbeatRequest) { q.Group = "" })
	odd("no rebalance timeout", func(q *kmsg.ConsumerGroupHeartbeatRequest) { q.RebalanceTimeoutMillis = -1 })
	odd("no partitions", func(q *kmsg.ConsumerGroupHeartbeatRequest) { q.Topics = nil })
	odd("no subscription", func(q *kmsg.ConsumerGroupHeartbeatRequest) { q.SubscribedTopicNames = nil })
	odd("an unknown assignor", func(q *kmsg.ConsumerGroupHeartbeatRequest) { q.ServerAssignor = new("mine") })
	odd("an epoch that is none", func(q *kmsg.ConsumerGroupHeartbeatRequest) { q.MemberEpoch = -7 })
	odd("returns without a name", func(q *kmsg.ConsumerGroupHeartbeatRequest) { q.MemberEpoch = -2 })
	r.add("it leaves", consumerHeartbeat(group, "m1", -1))
	r.add("it has left", consumerHeartbeat(group, "m1", 1, "read"))
	r.add("of an unknown group", consumerHeartbeat(r.of("unknown"), "m1", 1, "read"))
}

func consumerGroupDescribeScript(r *recorder) {
	group, classic := r.of("described"), r.of("full")
	r.joined(classic, true)
	r.add("a member joins", consumerHeartbeat(group, "m1", 0, "read"))
	describe := func(name string, groups ...string) {
		req := kmsg.NewPtrConsumerGroupDescribeRequest()
		req.Groups = groups
		r.add(name, req)
	}
	describe("one member", group)
	describe("of the classic protocol", classic)
	describe("unknown", r.of("unknown"))
	describe("the empty name", "")
	describe("none")
	r.add("it leaves", consumerHeartbeat(group, "m1", -1))
	describe("no members", group)
}
