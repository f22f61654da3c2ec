package topicdefaults

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
)

func (c *cluster) wantDeletion(id int32, want bool) {
	c.t.Helper()
	if got, err := c.node(id).MayDeleteTopics(c.t.Context()); got != want || err != nil {
		c.t.Errorf("node %d may delete topics: %v, %v; want %v", id, got, err, want)
	}
}

func TestBanHoldsUntilEveryMemberHasGivenItUp(t *testing.T) {
	for _, witness := range []int32{0, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, witness, week, week, week)
			c.wantDeletion(1, true)
			c.stop(2)
			c.forbids = 2
			c.start(2)
			c.await("banned", func(kept fsm.Defaults) bool { return kept.Bans == fsm.BanTopicDeletion })

			c.stop(1, 2, 3)
			c.start(1, 3)
			<-time.After(2 * askEvery) // in simulated time
			c.wantDeletion(1, false)

			c.forbids = 0
			c.start(2)
			c.await("lifted", func(kept fsm.Defaults) bool { return kept.Bans == 0 })
			synctest.Wait()
			c.wantDeletion(1, true)
		})
	}
}
