package requests_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// A majority confirms a leader, once for all who ask at the same time. A leader that is cut off
// is not confirmed.
func TestConfirmed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		leader := r.LeaderOf(clustertest.TopicGroup(topic, 0))
		here := []proxy.TopicPartition{{Topic: topic.ID}}
		const n = 200
		answers := make(chan bool, n)
		for range n {
			go func() { answers <- leader.Cluster.Confirmed(r.Ctx(), time.Now(), here)[0] }()
		}
		for range n {
			if !<-answers {
				t.Fatal("a leader is not confirmed")
			}
		}
		other := r.Members[leader.ID%3+1]
		got := other.Cluster.Confirmed(r.Ctx(), time.Now(), append(here, proxy.TopicPartition{Topic: topic.ID, Partition: 7}, proxy.TopicPartition{Topic: 99}))
		for i, confirmed := range got {
			if confirmed {
				t.Errorf("partition %d is confirmed on a node that does not lead it", i)
			}
		}
		leader.Node.DisableRaft()
		ctx, cancel := context.WithTimeout(t.Context(), clustertest.Wait)
		defer cancel()
		for range 100 {
			if leader.Cluster.Confirmed(ctx, time.Now(), here)[0] {
				t.Fatal("a leader that is cut off is confirmed")
			}
		}
		if ctx.Err() != nil {
			t.Fatal("who asks a leader that is cut off is not answered")
		}
	})
}

// A leader that is cut off can make no new check, so it is confirmed only for the requests that an earlier check covers.
func TestCheckCoversOnlyRequestsThatArrivedBeforeItBegan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Linked(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		leader := r.LeaderOf(clustertest.TopicGroup(topic, 0))
		confirmed := func(arrived time.Time) bool {
			return leader.Cluster.Confirmed(r.Ctx(), arrived, []proxy.TopicPartition{{Topic: topic.ID}})[0]
		}
		r.DelayResponses(leader.ID, 30*time.Millisecond)
		before := time.Now()
		watch.Pause(r.Ctx(), time.Millisecond)
		during := time.Now().Add(time.Millisecond)
		if !confirmed(before) {
			t.Fatal("the leader is not confirmed")
		}

		r.Cut(leader.ID, leader.ID%3+1, (leader.ID+1)%3+1)
		if !confirmed(before) {
			t.Error("a second request that arrived before the check needs another")
		}
		if confirmed(during) {
			t.Error("a request that arrived during the check relies on it")
		}
		if confirmed(during) {
			t.Error("a request relies on a check that failed")
		}
		if confirmed(time.Time{}) {
			t.Error("a request with an unknown arrival relies on an earlier check")
		}
	})
}

// The target of a transfer leads before the old leader hears of it, here because its connections to
// that one are cut. No moment has two nodes that tell where the log ends.
func TestTransferEndsTheLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Linked(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		group, here := clustertest.TopicGroup(topic, 0), proxy.TopicPartition{Topic: topic.ID}
		for moved, tries := 0, 0; moved < 3; tries++ {
			if tries == 100 {
				t.Fatalf("%d of %d transfers succeeded", moved, tries)
			}
			old := r.LeaderOf(group)
			next := r.Members[old.ID%3+1]
			r.CutFrom(next.ID, old.ID)
			_, changed := next.Node.Group(group).Leading.Changed()
			ended := make(chan error, 1)
			go func() { ended <- old.Node.Group(group).Transfer(r.Ctx(), next.ID, "a test wants it") }()
			select {
			case <-changed:
				if next.Cluster.Leads(here) && old.Cluster.Leads(here) {
					t.Errorf("nodes %d and %d both hold the lease", old.ID, next.ID)
				}
				if next.Cluster.Leads(here) && old.Cluster.Confirmed(r.Ctx(), time.Now(), []proxy.TopicPartition{here})[0] {
					t.Errorf("node %d is confirmed while node %d leads", old.ID, next.ID)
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
		r.Until("a lease in a later term", func() bool { return r.LeaderOf(group).Cluster.Leads(here) })
	})
}

// A follower may vote for another leader while its response is on the way. So only responses to later requests confirm
// a leader, and here no later request arrives.
func TestAnswersOnTheirWayConfirmNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Linked(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		leader := r.LeaderOf(clustertest.TopicGroup(topic, 0))
		r.DelayResponses(leader.ID, 250*time.Millisecond)
		watch.Pause(r.Ctx(), 125*time.Millisecond) // a heartbeat leaves at least every 100 ms
		r.Cut(leader.ID, leader.ID%3+1, (leader.ID+1)%3+1)
		if leader.Cluster.Confirmed(r.Ctx(), time.Now(), []proxy.TopicPartition{{Topic: topic.ID}})[0] {
			t.Error("answers from before the question confirm the leader")
		}
	})
}

// The order to take over may reach its target after the transfer has failed. So the leader has no
// lease for the rest of its term, but a majority still confirms it.
func TestFailedTransferGivesNoLeaseBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Linked(t, nil)
		topic := r.Create(r.Members[1], "t", 1)
		group, here := clustertest.TopicGroup(topic, 0), proxy.TopicPartition{Topic: topic.ID}
		r.Until("a leader that is confirmed after a failed transfer", func() bool {
			old := r.LeaderOf(group)
			g, target := old.Node.Group(group), old.ID%3+1
			term := g.Leading.Get()
			defer r.Heal()
			ctx, cancel := context.WithTimeout(r.Ctx(), 100*time.Millisecond)
			defer cancel()
			go func(began time.Time) { // the link is cut when the target has responded, and before it gets TimeoutNow
				for watch.Pause(ctx, 10*time.Microsecond) {
					if _, noted := g.LastTransfer(); !noted.Before(began) {
						r.Cut(old.ID, target)
						return
					}
				}
			}(time.Now())
			if err := g.Transfer(ctx, target, "a test wants it"); !errors.Is(err, context.DeadlineExceeded) {
				return false
			}
			if old.Cluster.Leads(here) && g.Leading.Get() == term {
				t.Fatal("the leader has its lease again")
			}
			return old.Cluster.Confirmed(r.Ctx(), time.Now(), []proxy.TopicPartition{here})[0] && g.Leading.Get() == term
		})
	})
}
