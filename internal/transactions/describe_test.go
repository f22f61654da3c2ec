package transactions_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// The replicated clock stands still without entries. find-hanging must see a producer grow old all the same.
func TestProducerAgesInAnIdleGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		r.producer("tx", time.Hour).write(1)
		m := r.leader(1)
		applied := m.Node.Group(1).Log().Applied()
		lastUsed := func() time.Time {
			all, err := m.Cluster.Transactions.Producers(r.topic.At(1))
			if err != nil || len(all) != 1 {
				t.Fatalf("producers %+v, %v", all, err)
			}
			return all[0].LastUsed
		}
		for index := uint64(0); index != applied.Get(); {
			index = applied.Get()
			first := lastUsed()
			watch.Pause(r.Ctx(), 5*time.Millisecond)
			if second := lastUsed(); index == applied.Get() && (!first.Equal(second) || time.Since(first) > time.Hour) {
				t.Errorf("last used at %s, then at %s", first, second)
			}
		}
	})
}
