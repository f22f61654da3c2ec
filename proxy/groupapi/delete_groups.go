package groupapi

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// DeleteGroups 0 to 2. A consumer group with members is not deleted.
func deleteGroups(r *client.Request, req *kmsg.DeleteGroupsRequest) (kmsg.Response, error) {
	req.Groups = client.Distinct(req.Groups) // as Kafka does
	resp := kmsg.NewPtrDeleteGroupsResponse()
	client.Outline(resp, req)
	c, code := coordinatorHere(r)
	allowed := groupPermissions(r, code, rights.Delete, req.Groups)
	var deletions sync.WaitGroup
	for i := range resp.Groups {
		g := &resp.Groups[i]
		g.ErrorCode = allowed(g.Group)
		if g.ErrorCode != 0 {
			continue
		}
		deletions.Add(1)
		c.Delete(g.Group, func(code int16) {
			g.ErrorCode = code
			deletions.Done()
		})
	}
	deletions.Wait() // the coordinator also calls back when it stops
	return resp, nil
}
