package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// After the move the coordinator knows no consumer group until a member joins. The old
// members must be told to join again: GROUP_ID_NOT_FOUND ends a Streams application.
func TestFirstCommitAfterTheMove(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c := f.dial()
	commit := groupRequests("g")[kmsg.OffsetCommit].req.(*kmsg.OffsetCommitRequest)
	commit.Generation, commit.MemberID = 3, "of-the-broker"
	for _, tc := range []struct {
		epochs []int32
		want   *kerr.Error
	}{{nil, kerr.GroupIDNotFound}, {[]int32{0}, kerr.UnknownMemberID}} {
		f.cluster.update(func(v *proxy.View) {
			orders := *v.Topics.Named("orders")
			orders.Epochs = tc.epochs
			v.Topics.Put(&orders)
		})
		if got := do[*kmsg.OffsetCommitResponse](c, 9, commit).Topics[0].Partitions[0].ErrorCode; got != tc.want.Code {
			t.Errorf("adopted epochs %v: %v, want %v", tc.epochs, kerr.ErrorForCode(got), tc.want)
		}
	}
}
