package features

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var offsetFeatures = []*Feature{
	{Name: "find-coordinator", Title: "FindCoordinator of # groups", APIs: keys(kmsg.FindCoordinator), Many: 1000, Prepare: findCoordinator},
	{Name: "commit", Title: "OffsetCommit of # partitions", APIs: keys(kmsg.OffsetCommit), Many: 1000, Prepare: commitOffsets},
	{Name: "fetch-offsets", Title: "OffsetFetch of # partitions", APIs: keys(kmsg.OffsetFetch), Many: 1000, Prepare: fetchOffsets},
	{Name: "delete-offsets", Title: "OffsetDelete of # partitions", APIs: keys(kmsg.OffsetDelete), Many: 1000, Prepare: deleteOffsets},
	{Name: "fetch-groups", Title: "OffsetFetch of # groups", APIs: keys(kmsg.OffsetFetch), Many: 500, Prepare: fetchGroups},
	{Name: "list-groups", Title: "ListGroups with at least # groups", APIs: keys(kmsg.ListGroups), Many: 500, Prepare: listGroups},
	{Name: "describe-groups", Title: "DescribeGroups of #", APIs: keys(kmsg.DescribeGroups), Many: 500, Prepare: describeGroups},
	{Name: "delete-groups", Title: "DeleteGroups of #", APIs: keys(kmsg.DeleteGroups), Many: 500, Prepare: deleteGroups},
}

// commitRequest has a new offset each time, so that no server can skip it.
func commitRequest(group string, t topic) kmsg.Request {
	offset := lastNumber.Add(1)
	partitions := each(t.partitions, func(p int32) kmsg.OffsetCommitRequestTopicPartition {
		return kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: offset, LeaderEpoch: -1}
	})
	return &kmsg.OffsetCommitRequest{Group: group, Generation: -1, RetentionTimeMillis: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: t.name, TopicID: t.id, Partitions: partitions}}}
}

// commitFor gives each group an offset.
func (s *Session) commitFor(groups []string) {
	t := s.topic(1)
	s.together(len(groups), func(i int) error {
		_, err := send(s.admin, commitRequest(groups[i], t))
		return err
	})
}

// idleGroups returns n groups that have one offset each and no members. They stay for other rows.
func (s *Session) idleGroups(n int) []string {
	groups := numbered("idle", n)
	s.commitFor(groups)
	return groups
}

// awaitCoordinators returns when every coordinator serves. Kafka creates their topic for the first group, and loads its partitions one by one.
func (s *Session) awaitCoordinators() {
	s.Await("the coordinators", func(context.Context) error {
		_, err := send(s.admin, allOffsetsRequest(numbered("unused", 20)...))
		return err
	})
}

func findCoordinator(s *Session, n int) Operation {
	s.awaitCoordinators()
	return s.repeating(s.inTurn, &kmsg.FindCoordinatorRequest{CoordinatorKeys: numbered("idle", n)}, "Coordinators", n)
}

func commitOffsets(s *Session, n int) Operation {
	t, group := s.topic(n), freshName()
	return Operation{Timed: func() { s.must(wantItems(s.ask(commitRequest(group, t)), "Partitions", n)) }}
}

// allOffsetsRequest names no partitions, so the response lists only offsets that exist.
func allOffsetsRequest(groups ...string) kmsg.Request {
	return &kmsg.OffsetFetchRequest{Groups: each(groups, func(group string) kmsg.OffsetFetchRequestGroup {
		return kmsg.OffsetFetchRequestGroup{Group: group, MemberEpoch: -1}
	})}
}

// wantOffsets fails the test unless the groups of the request have n offsets together.
func (s *Session) wantOffsets(req kmsg.Request, n int) {
	got := 0
	for _, group := range s.ask(req).(*kmsg.OffsetFetchResponse).Groups {
		for _, t := range group.Topics {
			got += len(t.Partitions)
		}
	}
	if got != n {
		s.t.Fatalf("OffsetFetch returns %d offsets, want %d", got, n)
	}
}

func fetchOffsets(s *Session, n int) Operation {
	group := freshName()
	s.ask(commitRequest(group, s.topic(n)))
	return Operation{Timed: func() { s.wantOffsets(allOffsetsRequest(group), n) }}
}

func deleteOffsets(s *Session, n int) Operation {
	t, group := s.topic(n), freshName()
	partitions := each(t.partitions, func(p int32) kmsg.OffsetDeleteRequestTopicPartition {
		return kmsg.OffsetDeleteRequestTopicPartition{Partition: p}
	})
	req := &kmsg.OffsetDeleteRequest{Group: group, Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: t.name, Partitions: partitions}}}
	return Operation{
		Before: func() { s.ask(commitRequest(group, t)) },
		Timed:  func() { s.must(wantItems(s.ask(req), "Partitions", n)) },
		After:  func() { s.wantOffsets(allOffsetsRequest(group), 0) },
	}
}

func fetchGroups(s *Session, n int) Operation {
	req := allOffsetsRequest(s.idleGroups(n)...)
	return Operation{Timed: func() { s.wantOffsets(req, n) }}
}

func listGroups(s *Session, n int) Operation {
	s.idleGroups(n)
	return Operation{Timed: func() { s.must(wantAtLeast(s.ask(&kmsg.ListGroupsRequest{}), "Groups", n)) }}
}

func describeGroups(s *Session, n int) Operation {
	return s.repeating(s.ask, &kmsg.DescribeGroupsRequest{Groups: s.idleGroups(n)}, "Groups", n)
}

func deleteGroups(s *Session, n int) Operation {
	groups := numbered(freshName(), n)
	return Operation{
		Before: func() { s.commitFor(groups) },
		Timed:  func() { s.must(wantItems(s.ask(&kmsg.DeleteGroupsRequest{Groups: groups}), "Groups", n)) },
		After:  func() { s.wantOffsets(allOffsetsRequest(groups...), 0) },
	}
}
