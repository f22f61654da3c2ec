package status

import (
	"slices"
	"testing"

	"lockstep/internal/cluster/announce"
)

// The status page and the manual explain the lag in this way.
func TestLagCountsFromTheHighestAppliedIndex(t *testing.T) {
	t.Parallel()
	group := groupStatus(0, 0, map[int32]*announce.Announcement{
		1: {Groups: []announce.GroupReport{{CommitIndex: 31, AppliedIndex: 23, BrokerIndex: 23}}},
		2: {Groups: []announce.GroupReport{{CommitIndex: 31, AppliedIndex: 20, BrokerIndex: 18}}},
	})

	if lags := []uint64{group.Members[0].Lag, group.Members[1].Lag}; !slices.Equal(lags, []uint64{0, 5}) {
		t.Errorf("the brokers lag by %v entries, want 0 and 5", lags)
	}
}
