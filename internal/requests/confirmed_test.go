package requests_test

import (
	"context"
	"testing"

	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// A majority confirms a leader, once for all who ask at the same time. A leader that is cut off
// is not confirmed.
func TestConfirmed(t *testing.T) {
	t.Parallel()
	r := clustertest.Running(t, nil)
	topic := r.Create(r.Members[1], "t", 1)
	leader := r.LeaderOf(clustertest.TopicGroup(topic, 0))
	here := []proxy.TopicPartition{{Topic: topic.ID}}
	const n = 200
	answers := make(chan bool, n)
	for range n {
		go func() { answers <- leader.Cluster.Confirmed(r.Ctx(), here)[0] }()
	}
	for range n {
		if !<-answers {
			t.Fatal("a leader is not confirmed")
		}
	}
	other := r.Members[leader.ID%3+1]
	got := other.Cluster.Confirmed(r.Ctx(), append(here, proxy.TopicPartition{Topic: topic.ID, Partition: 7}, proxy.TopicPartition{Topic: 99}))
	for i, confirmed := range got {
		if confirmed {
			t.Errorf("partition %d is confirmed on a node that does not lead it", i)
		}
	}
	leader.Node.DisableRaft()
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.Wait)
	defer cancel()
	for range 100 {
		if leader.Cluster.Confirmed(ctx, here)[0] {
			t.Fatal("a leader that is cut off is confirmed")
		}
	}
	if ctx.Err() != nil {
		t.Fatal("who asks a leader that is cut off is not answered")
	}
}
