package server

import (
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// If the broker does not say which topics a client may see, the whole request fails. Clients
// take the error of one partition as final: franz-go never reads that partition again.
func TestOffsetsWhileRightsAreUnknown(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	rows := groupRequests("g")
	if got := do[*kmsg.OffsetCommitResponse](f.dial(), 8, rows[kmsg.OffsetCommit].req); got.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("commit: %+v", got)
	}
	f.broker.Close()
	c := f.dial()
	all := &kmsg.OffsetFetchRequest{Group: "g", Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1}}}
	for version := int16(2); version <= 9; version++ {
		for _, req := range []kmsg.Request{rows[kmsg.OffsetFetch].req, all} {
			got := do[*kmsg.OffsetFetchResponse](c, version, req)
			if version >= 8 {
				got.ErrorCode = got.Groups[0].ErrorCode
			}
			if got.ErrorCode != kerr.NotCoordinator.Code {
				t.Errorf("OffsetFetch %d: %+v", version, got)
			}
		}
	}
	del := &kmsg.OffsetDeleteRequest{Group: "g", Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: "orders", Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 1)}}}
	if got := do[*kmsg.OffsetDeleteResponse](c, 0, del); got.ErrorCode != kerr.CoordinatorNotAvailable.Code {
		t.Errorf("OffsetDelete: %+v", got)
	}
}

func TestListGroupsWhileRightsAreUnknown(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	do[*kmsg.OffsetCommitResponse](f.dial(), 8, groupRequests("g")[kmsg.OffsetCommit].req)
	f.ofCluster(0)
	f.broker.ControlKey(int16(kmsg.DescribeGroups), func(kmsg.Request) (kmsg.Response, error, bool) {
		f.broker.KeepControl()
		return nil, io.EOF, true
	})
	if got := do[*kmsg.ListGroupsResponse](f.dial(), 4, kmsg.NewPtrListGroupsRequest()); got.ErrorCode != kerr.CoordinatorNotAvailable.Code {
		t.Errorf("%+v", got)
	}
}
