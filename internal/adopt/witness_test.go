package adopt_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"lockstep/internal/adopt"
	"lockstep/internal/testkit/clustertest"
)

// Adoption and leaving ask two brokers. The witness is neither silent nor a copy.
func TestAdoptAndLeaveWithAWitness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		held := map[int32]*clustertest.ForeignBroker{1: {}, 2: {}}
		r := clustertest.Witnessed(t, func(c *clustertest.Config) {
			c.Auto.Foreign = held[c.Self]
			c.Auto.Flush = clustertest.FlushNothing
		})
		one := r.Members[1].Cluster
		held[1].Put("old", 5, 77)
		held[1].Put("two", 5, 1)
		held[2].Put("two", 6, 2)
		r.Until("a list of all brokers' topics", func() bool {
			f, err := one.Foreign(r.Ctx())
			return err == nil && len(f.Topics) == 2 && len(f.Silent) == 0
		})
		got, err := one.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "old"})
		if err != nil || !slices.Equal(got.Sources, []int32{1}) || !slices.Equal(got.Copying, []int32{2}) {
			t.Errorf("adopted: %+v, %v", got, err)
		}
		// With node 2's copy kept aside, one broker would be the only one to hold the topic.
		if _, err := one.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "two", From: 1}); !errors.Is(err, adopt.ErrConflict) {
			t.Errorf("adopted on one broker: %v", err)
		}
		if left := one.Leave(r.Ctx(), adopt.LeaveRequest{}); len(left) != 2 || left[1].Error != "" || left[2].Error != "" {
			t.Errorf("left: %+v", left)
		}
	})
}
