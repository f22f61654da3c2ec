package coordinator

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The world fails a test whose commands are too large.
func TestStaticMemberNamedManyTimes(t *testing.T) {
	inWorld(t, func(w *world) {
		a := &epochClient{w: w, id: longestText, instance: "one", topics: []string{"orders"}}
		a.beat(true)
		req := &kmsg.LeaveGroupRequest{Version: 5, Group: "g", Members: slices.Repeat([]kmsg.LeaveGroupRequestMember{{InstanceID: &a.instance}}, 100)}
		answers := make(chan *kmsg.LeaveGroupResponse, 1)
		w.coordinator().Leave(req, func(r *kmsg.LeaveGroupResponse) { answers <- r })
		if r := <-answers; r.ErrorCode != codeNone || len(r.Members) != len(req.Members) {
			t.Errorf("code %d, %d members", r.ErrorCode, len(r.Members))
		}
		if d, _ := w.coordinator().DescribeEpochs("g"); d.State != "Empty" {
			t.Errorf("the consumer group is %s", d.State)
		}
	})
}
