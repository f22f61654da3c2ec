package broker

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A coordinator that has not loaded a partition lists none of its groups, and gives no error.
func TestOffsetsAreReadWhenTheCoordinatorHasLoaded(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(3, groupsLog))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var asked atomic.Int32
	c.ControlKey(int16(kmsg.DescribeGroups), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
		resp.Groups = make([]kmsg.DescribeGroupsResponseGroup, len(req.(*kmsg.DescribeGroupsRequest).Groups))
		if asked.Add(1) < 3 {
			resp.Groups[2].ErrorCode = kerr.NotCoordinator.Code
		}
		return resp, nil, true
	})
	a := NewAdmin(Config{BootstrapServer: c.ListenAddrs()[0]})
	defer a.Close()
	if _, err := a.AllOffsets(t.Context()); err != nil || asked.Load() != 3 {
		t.Errorf("read after %d questions: %v", asked.Load(), err)
	}
}
