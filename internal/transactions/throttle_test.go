package transactions_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// behind starts a cluster whose clocks differ. The broker of node 1 gains slowly on one partition of each Raft group, from
// first on. That node leads group 0.
func behind(t *testing.T, first int32) *rig {
	r := start(t, clustertest.Running, func(c *clustertest.Config) {
		c.Machine.Clock = func() time.Time { return time.Now().Add(time.Duration(c.Self) * 375 * time.Millisecond) }
	})
	r.Until("the preferred leaders", func() bool { return r.leader(1) == r.Members[2] && r.leader(2) == r.Members[3] })

	a, began := r.Members[1].Applier, time.Now()
	a.Edit(func() {
		a.Replica.Backlogs = func(group uint32) map[fsm.TP]apply.Backlog {
			n := uint64(time.Since(began).Milliseconds())
			return map[fsm.TP]apply.Backlog{r.at(first + int32(group)): {Oldest: 1, Work: apply.Work{Committed: n, Written: 2 * n, Transactional: 2 * n}}}
		}
	})
	watch.Pause(t.Context(), 5*time.Second)
	return r
}

// percentOfRate repeats a step every 25 ms, and returns the share of the steps that fit into three seconds.
func (r *rig) percentOfRate(step func()) int {
	const every, span = 25 * time.Millisecond, 3 * time.Second
	steps := 0
	for began := time.Now(); time.Since(began) < span; steps++ {
		step()
		watch.Pause(r.Ctx(), every)
	}
	return 100 * steps / int(span/every)
}

func saysThrottled(m *clustertest.Member) bool {
	return slices.ContainsFunc(m.Cluster.Transactions.Findings(), func(f finding.Finding) bool {
		return f.Kind == finding.TransactionsThrottled && strings.Contains(f.What, "node 1")
	})
}

func TestThrottleLeavesAThirdAndEndsWithTheFollower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := behind(t, 0)
		c := r.producer("p", 10*time.Minute)
		if got := r.percentOfRate(func() { c.write(0) }); got < 90 {
			t.Errorf("a partition whose leader is behind keeps %d %% of its rate", got)
		}

		if got := r.percentOfRate(func() { c.write(1, 2) }); got < 30 || got > 40 {
			t.Errorf("a transaction with two leaders keeps %d %% of its rate, want a third", got)
		}
		if !saysThrottled(r.Members[2]) {
			t.Error("the leader does not say that it throttles")
		}

		r.Stop(1)
		watch.Pause(t.Context(), 2*time.Second)
		if got := r.percentOfRate(func() { c.send(1) }); got < 90 || saysThrottled(r.Members[2]) {
			t.Errorf("after the follower's end: %d %% of the rate; the finding stays: %t", got, saysThrottled(r.Members[2]))
		}
	})
}

func TestThrottleCausesNoTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := behind(t, 0)
		c := r.producer("p", 20*time.Second)
		c.write(1)
		r.percentOfRate(func() {
			r.is("a request with a short timeout", c.sendTo(r.Members[2], 1, 100*time.Millisecond), nil)
			c.sequences[1]++
		})

		watch.Pause(t.Context(), 2*time.Second)
		if got := r.percentOfRate(func() { c.send(1) }); got < 90 {
			t.Errorf("after a quarter of its timeout a transaction keeps %d %% of its rate", got)
		}
	})
}

func TestThrottleSparesOtherPartitionsOfTheGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := behind(t, clustertest.Groups)
		c := r.producer("p", 10*time.Minute)
		if got := r.percentOfRate(func() { c.write(0, 1, 2) }); got < 90 {
			t.Errorf("partitions that are not behind keep %d %% of their rate", got)
		}
	})
}

// A producer may abort while a batch has no response yet, and keep its epoch.
func TestThrottledBatchStaysInItsTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := behind(t, 0)
		c := r.producer("p", time.Minute)
		r.is("AddPartitionsToTxn", c.add(1), nil)
		for n := range int64(8) { // more than a period
			code := make(chan int16, 1)
			go func() { code <- c.sendTo(r.Members[2], 1, time.Minute) }()
			watch.Pause(t.Context(), 100*time.Millisecond)
			r.is("the abort", c.end(false), nil)
			r.is("AddPartitionsToTxn", c.add(1), nil)
			r.is("Produce", <-code, nil)
			c.sequences[1]++

			r.ends(0, 2*(n+1))
		}

		if !saysThrottled(r.Members[2]) {
			t.Error("no batch was throttled")
		}
	})
}
