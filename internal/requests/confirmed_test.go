package requests_test

import (
	"context"
	"testing"
	"time"

	"lockstep/internal/testkit/clustertest"
	"lockstep/internal/watch"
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

// The target of a transfer leads before the old leader hears of it, here because its connections to
// that one are cut. No moment has two nodes that tell where the log ends.
func TestTransferEndsTheLease(t *testing.T) {
	t.Parallel()
	r := clustertest.Linked(t, nil)
	topic := r.Create(r.Members[1], "t", 1)
	group, here := clustertest.TopicGroup(topic, 0), proxy.TopicPartition{Topic: topic.ID}
	for moved, tries := 0, 0; moved < 3; tries++ {
		if tries == 100 {
			t.Fatalf("%d of %d transfers succeeded", moved, tries)
		}
		old := r.LeaderOf(group)
		next := r.Members[old.ID%3+1]
		r.Until("a lease", func() bool { return r.LeaderOf(group).Cluster.Leads(here) })
		r.CutFrom(next.ID, old.ID)
		_, changed := next.Node.Group(group).Leading.Changed()
		ended := make(chan error, 1)
		go func() { ended <- old.Node.Group(group).Transfer(r.Ctx(), next.ID, "a test wants it") }()
		select {
		case <-changed:
			if next.Cluster.Leads(here) && old.Cluster.Leads(here) {
				t.Errorf("nodes %d and %d both hold the lease", old.ID, next.ID)
			}
			if <-ended == nil {
				moved++
			}
		case err := <-ended:
			if err == nil {
				moved++
			} else { // the healed connections may not be back yet
				watch.Pause(r.Ctx(), 100*time.Millisecond)
			}
		case <-r.Ctx().Done():
			t.Fatal("the transfer does not end")
		}
		r.Heal()
	}
}
