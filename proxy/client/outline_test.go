package client

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// TestRefuse: the response names what the request names, in its order, each with the error.
func TestRefuse(t *testing.T) {
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "b", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: 2}, {Partition: 1}}}, {Topic: "a"}}
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: "a", Partitions: []int32{7}}}
	remove := kmsg.NewPtrDeleteGroupsRequest()
	remove.Groups = []string{"y", "x"}
	p := proxy.Errorf(kerr.InvalidRequest, "no")
	for _, tc := range []struct {
		req  kmsg.Request
		want string
	}{{commit, "b/2=42 b/1=42 "}, {elect, "=42 a/7=42 no "}, {remove, "y=42 x=42 "}} {
		resp, got := Refuse(tc.req, p), ""
		switch resp := resp.(type) {
		case *kmsg.OffsetCommitResponse:
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					got += fmt.Sprintf("%s/%d=%d ", t.Topic, p.Partition, p.ErrorCode)
				}
			}
		case *kmsg.ElectLeadersResponse:
			e := resp.Topics[0].Partitions[0]
			got = fmt.Sprintf("=%d %s/%d=%d %s ", resp.ErrorCode, resp.Topics[0].Topic, e.Partition, e.ErrorCode, *e.ErrorMessage)
		case *kmsg.DeleteGroupsResponse:
			for _, g := range resp.Groups {
				got += fmt.Sprintf("%s=%d ", g.Group, g.ErrorCode)
			}
		}
		if got != tc.want {
			t.Errorf("%T: %q, want %q", tc.req, got, tc.want)
		}
		if first := FirstError(resp); first == nil || first.Code != p.Code {
			t.Errorf("%T: the first error is %v", tc.req, first)
		}
		if first := FirstError(CodeResponse(tc.req, 0)); first != nil {
			t.Errorf("%T: success has the error %v", tc.req, first)
		}
	}
}
