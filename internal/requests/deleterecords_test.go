package requests_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

func TestDeleteRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "a", 1)
		tp := fsm.TP{Topic: topic.ID}
		var group uint32
		r.Members[1].Node.Catalog().Read(func(g *fsm.Group) { group = g.Catalog.Topics[topic.ID].Groups[0] })
		leader := r.LeaderOf(group)
		for range 6 {
			if res := r.Produce(leader, topic, 0, clustertest.Batch(-1, -1, "v")); res.Code != 0 {
				t.Fatalf("produce: %+v", res)
			}
		}
		for _, step := range []struct {
			offset, want int64
			code         int16
		}{{2, 2, 0}, {1, 2, 0}, {7, 0, 1}, {-1, 6, 0}} {
			low, err := leader.Cluster.DeleteRecords(r.Ctx(), topic, 0, step.offset)
			var ke *proxy.KafkaError
			if errors.As(err, &ke) != (step.code != 0) || ke != nil && ke.Code != step.code || low != step.want {
				t.Errorf("delete up to %d: %d, %v; want %d, code %d", step.offset, low, err, step.want, step.code)
			}
		}
		for _, m := range r.Members {
			r.HoldsPartition(m, group, tp, "the log start", func(p *fsm.Partition) bool { return p.LogStart == 6 })
		}
		if _, err := leader.Cluster.DeleteRecords(r.Ctx(), topic, 3, 0); err == nil {
			t.Error("a partition that does not exist")
		}
	})
}

// If leadership moves after the proxy has taken the request, the deletion is forwarded. The client
// still gets the new log start offset.
func TestDeleteRecordsAtAFormerLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "a", 1)
		leader := r.LeaderOf(clustertest.TopicGroup(topic, 0))
		for range 3 {
			if res := r.Produce(leader, topic, 0, clustertest.Batch(-1, -1, "v")); res.Code != 0 {
				t.Fatalf("produce: %+v", res)
			}
		}
		follower := r.Members[leader.ID%3+1]
		r.Until("the follower has the topic", func() bool { return follower.Cluster.GroupOf(topic.ID, 0) != nil })
		if low, err := follower.Cluster.DeleteRecords(r.Ctx(), topic, 0, 2); low != 2 || err != nil {
			t.Errorf("delete up to 2: the log starts at %d, %v", low, err)
		}
	})
}
