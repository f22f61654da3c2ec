package groupapi

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// JoinGroup 0 to 9. The response comes when all members have joined, or at the end of the rebalance timeout.
func joinGroup(r *client.Request, req *kmsg.JoinGroupRequest) (kmsg.Response, error) {
	c, code := coordinatorFor(r, rights.Read, req.Group)
	if code != 0 {
		return joinRefused(r, req, code), nil
	}
	respond := replyOrRefuse(r, joinRefused(r, req, kerr.NotCoordinator.Code))
	c.Join(req, sender(r), func(resp *kmsg.JoinGroupResponse) { respond(resp) })
	return nil, nil
}

func joinRefused(r *client.Request, req *kmsg.JoinGroupRequest, code int16) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.ErrorCode = code
	resp.Generation = -1
	if !rights.IsRefusal(code) {
		resp.MemberID = req.MemberID
	}
	if r.Version < 7 {
		resp.Protocol = new("")
	}
	return resp
}
