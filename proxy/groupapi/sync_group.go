package groupapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// SyncGroup 0 to 5. It is answered when the member that leads its consumer group has
// sent the assignment.
func syncGroup(r *client.Request, req *kmsg.SyncGroupRequest) (kmsg.Response, error) {
	c, code := coordinatorFor(r, rights.Read, req.Group)
	if code != 0 {
		return client.AnswerCode(req, code), nil
	}
	answer := replyOrRefuse(r, client.AnswerCode(req, kerr.NotCoordinator.Code))
	c.Sync(req, func(resp *kmsg.SyncGroupResponse) { answer(resp) })
	return nil, nil
}
