//go:build e2e

package protocol

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// committed prepares what a group that has no members has committed.
func (r *recorder) committed(group string) {
	r.prepare(8, func(*harness.Side) kmsg.Request {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Group, req.Generation, req.Topics = group, -1, harness.CommitOf("read", 0, 5)
		req.Topics[0].Partitions[0].LeaderEpoch = 0
		return req
	})
}

func offsetCommitScript(r *recorder) {
	group := r.of("good")
	commit := func(name, group, topic string, partition int32, change func(*kmsg.OffsetCommitRequest, *harness.Side)) {
		r.addFor(name, func(s *harness.Side) kmsg.Request {
			req := kmsg.NewPtrOffsetCommitRequest()
			req.Group, req.Generation, req.RetentionTimeMillis = group, -1, -1
			req.Topics = harness.CommitOf(topic, partition, 5)
			if change != nil {
				change(req, s)
			}
			return req
		})
	}
	alone := r.of("alone")
	commit("without members", alone, "read", 0, nil)
	commit("backwards", alone, "read", 0, func(q *kmsg.OffsetCommitRequest, _ *harness.Side) { q.Topics[0].Partitions[0].Offset = 2 })
	commit("beyond the end", alone, "read", 1, func(q *kmsg.OffsetCommitRequest, _ *harness.Side) { q.Topics[0].Partitions[0].Offset = 1000 })
	commit("a negative offset", alone, "read", 1, func(q *kmsg.OffsetCommitRequest, _ *harness.Side) { q.Topics[0].Partitions[0].Offset = -5 })
	commit("unknown topic", alone, "unknown", 0, nil)
	commit("unknown partition", alone, "read", 99, nil)
	commit("a good and an unknown topic", alone, "read", 0, func(q *kmsg.OffsetCommitRequest, _ *harness.Side) {
		q.Topics = append(q.Topics, harness.CommitOf("unknown", 0, 1)...)
	})
	commit("no topic", alone, "read", 0, func(q *kmsg.OffsetCommitRequest, _ *harness.Side) { q.Topics = nil })
	noPartition := func(q *kmsg.OffsetCommitRequest, _ *harness.Side) { q.Topics[0].Partitions = nil }
	commit("a topic without a partition", alone, "read", 0, noPartition)
	commit("an unknown topic without a partition", alone, "unknown", 0, noPartition)
	commit("long metadata", alone, "read", 0, func(q *kmsg.OffsetCommitRequest, _ *harness.Side) {
		q.Topics[0].Partitions[0].Metadata = new(strings.Repeat("x", 5000))
	})
	commit("no metadata", alone, "read", 0, func(q *kmsg.OffsetCommitRequest, _ *harness.Side) { q.Topics[0].Partitions[0].Metadata = nil })
	commit("no group", "", "read", 0, nil)
	commit("a generation of an unknown group", r.of("unknown"), "read", 0, func(q *kmsg.OffsetCommitRequest, _ *harness.Side) {
		q.Generation, q.MemberID = 3, "nobody"
	})
	r.joined(group, true)
	member := func(generation int32) func(*kmsg.OffsetCommitRequest, *harness.Side) {
		return func(q *kmsg.OffsetCommitRequest, s *harness.Side) {
			q.Generation, q.MemberID = generation, s.Members[group]
		}
	}
	commit("a member", group, "read", 0, member(1))
	commit("another generation", group, "read", 0, member(7))
	commit("an unknown member", group, "read", 0, func(q *kmsg.OffsetCommitRequest, _ *harness.Side) { q.Generation, q.MemberID = 1, "nobody" })
	commit("from outside of the members", group, "read", 0, nil)
}

func offsetFetchScript(r *recorder) {
	group := r.of("good")
	r.committed(group)
	fetch := func(name string, topics []kmsg.OffsetFetchRequestTopic, groups ...string) {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Group, req.Topics = groups[0], topics
		for _, name := range groups {
			g := kmsg.NewOffsetFetchRequestGroup()
			g.Group = name
			if topics != nil {
				g.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
			}
			for _, t := range topics {
				gt := kmsg.NewOffsetFetchRequestGroupTopic()
				gt.Topic, gt.Partitions = t.Topic, t.Partitions
				g.Topics = append(g.Topics, gt)
			}
			req.Groups = append(req.Groups, g)
		}
		r.add(name, req)
		if r.version >= 7 {
			stable := *req
			stable.RequireStable = true
			r.add(name+", stable", &stable)
		}
	}
	of := func(topic string, partitions ...int32) []kmsg.OffsetFetchRequestTopic {
		t := kmsg.NewOffsetFetchRequestTopic()
		t.Topic, t.Partitions = topic, partitions
		return []kmsg.OffsetFetchRequestTopic{t}
	}
	fetch("committed", of("read", 0), group)
	fetch("committed and not", of("read", 0, 1), group)
	fetch("unknown topic", of("unknown", 0), group)
	fetch("unknown partition", of("read", 99), group)
	fetch("no topic", []kmsg.OffsetFetchRequestTopic{}, group)
	fetch("in a transaction", append(of("read", 0, 1), of("write", 0)...), "staged")
	fetch("unknown group", of("read", 0), r.of("unknown"))
	fetch("the empty name", of("read", 0), "")
	if r.version >= 2 {
		fetch("all", nil, group)
		fetch("all, in a transaction", nil, "staged")
		fetch("all of an unknown group", nil, r.of("unknown"))
	}
	if r.version >= 8 {
		fetch("two groups", of("read", 0), group, r.of("unknown"))
	}
}
