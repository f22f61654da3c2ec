package groupapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// LeaveGroup 0 to 5.
func leaveGroup(r *client.Request, req *kmsg.LeaveGroupRequest) (kmsg.Response, error) {
	c, code := coordinatorFor(r, rights.Read, req.Group)
	if code != 0 {
		return client.CodeResponse(req, code), nil
	}
	c.Leave(req, func(resp *kmsg.LeaveGroupResponse) { r.Reply(resp) })
	return nil, nil
}
