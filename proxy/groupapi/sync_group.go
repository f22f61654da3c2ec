package groupapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// SyncGroup 0 to 5. The response comes when the group's leader has sent the assignment.
func syncGroup(r *client.Request, req *kmsg.SyncGroupRequest) (kmsg.Response, error) {
	c, code := coordinatorFor(r, rights.Read, req.Group)
	if code != 0 {
		return client.CodeResponse(req, code), nil
	}
	respond := replyOrRefuse(r, client.CodeResponse(req, kerr.NotCoordinator.Code))
	c.Sync(req, func(resp *kmsg.SyncGroupResponse) { respond(resp) })
	return nil, nil
}
