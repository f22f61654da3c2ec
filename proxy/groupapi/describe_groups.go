package groupapi

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// DescribeGroups 0 to 6. A consumer group without members is Empty if it has committed
// something, else Dead.
func describeGroups(r *client.Request, req *kmsg.DescribeGroupsRequest) (kmsg.Response, error) {
	req.Groups = client.Distinct(req.Groups)
	c, code := coordinatorHere(r)
	allowed := groupPermissions(r, code, rights.Describe, req.Groups)
	operations := groupOperations(r, req.IncludeAuthorizedOperations && code == 0, req.Groups)
	var committed map[string][]proxy.CommittedOffset
	if code == 0 {
		ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
		defer cancel()
		var err error
		committed, err = r.Cluster.Committed(ctx, req.Groups)
		code = catalogCode(err)
	}
	resp := kmsg.NewPtrDescribeGroupsResponse()
	for _, name := range req.Groups {
		if code := cmp.Or(allowed(name), code); code != 0 {
			g := kmsg.NewDescribeGroupsResponseGroup()
			g.Group = name
			g.ErrorCode = code
			resp.Groups = append(resp.Groups, g)
			continue
		}
		g, known := c.Describe(name)
		if !known {
			_, known = committed[name]
			g.State = stateEmpty
		}
		g.AuthorizedOperations = operations(name)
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
		g.AuthorizedOperations = rights.NoOperations
		g.ErrorCode = kerr.GroupIDNotFound.Code
		g.ErrorMessage = kafkawire.Message("Group " + g.Group + " not found.")
	}
}
