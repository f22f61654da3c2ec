package groupapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// DescribeGroups 0 to 6. A consumer group without members is Empty if it has committed
// something, else Dead.
func describeGroups(r *client.Request, req *kmsg.DescribeGroupsRequest) (kmsg.Response, error) {
	c, code := coordinatorHere(r)
	rights, err := groupRights(r, req)
	if err != nil {
		r.NoteBroker(err)
		code = kerr.CoordinatorNotAvailable.Code
	}
	var committed map[string][]proxy.CommittedOffset
	if code == 0 {
		ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
		defer cancel()
		if committed, err = r.Cluster.Committed(ctx, req.Groups); err != nil {
			code = catalogCode(err)
		}
	}
	resp := kmsg.NewPtrDescribeGroupsResponse()
	for _, name := range req.Groups {
		g := kmsg.NewDescribeGroupsResponseGroup()
		g.Group, g.ErrorCode = name, code
		allowed := rights[name]
		if code == 0 && allowed != nil && allowed.ErrorCode == kerr.GroupAuthorizationFailed.Code {
			g.ErrorCode = allowed.ErrorCode
		}
		if g.ErrorCode != 0 {
			resp.Groups = append(resp.Groups, g)
			continue
		}
		g, known := c.Describe(name)
		if !known {
			_, known = committed[name]
			g.State = stateEmpty
		}
		if g.AuthorizedOperations = client.NoOperations; allowed != nil {
			g.AuthorizedOperations = allowed.AuthorizedOperations
		}
		if !known || g.State == stateDead {
			describeDead(r, &g)
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

// describeDead describes a consumer group that does not exist.
func describeDead(r *client.Request, g *kmsg.DescribeGroupsResponseGroup) {
	g.State = stateDead
	if r.Version >= 6 { // KIP-1043
		g.AuthorizedOperations = client.NoOperations
		g.ErrorCode, g.ErrorMessage = kerr.GroupIDNotFound.Code, kafkawire.Message("Group "+g.Group+" not found.")
	}
}

// groupRights asks the broker what the client may do with consumer groups, if the broker
// may have an authorizer or the client wants to know.
func groupRights(r *client.Request, req *kmsg.DescribeGroupsRequest) (map[string]*kmsg.DescribeGroupsResponseGroup, error) {
	if !r.Authorizes && !req.IncludeAuthorizedOperations || len(req.Groups) == 0 {
		return nil, nil
	}
	question := *req
	question.SetVersion(min(max(r.Version, 3), 5)) // 3 has the operations, 6 other answers about dead groups
	got, err := client.AskRights[*kmsg.DescribeGroupsResponse](r.Context, r, &question)
	if err != nil {
		return nil, r.Silence(err)
	}
	rights := make(map[string]*kmsg.DescribeGroupsResponseGroup, len(got.Groups))
	for i := range got.Groups {
		rights[got.Groups[i].Group] = &got.Groups[i]
	}
	return rights, nil
}
