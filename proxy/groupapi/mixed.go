package groupapi

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// In a cluster of mixed builds each consumer group belongs to a node, whose broker knows
// its members. What they commit is in the catalog all the same.

// barredByHost returns the error of a request that the broker would judge, if the client may not
// send a part of it from its address.
func barredByHost(r *client.Request, op rights.Operations, req kmsg.Request) (code int16) {
	hosts := r.May().Hosts(r.Context)
	for _, group := range client.GroupNames(req) {
		code = cmp.Or(code, hosts.Group(op, group).Code(kerr.CoordinatorNotAvailable))
	}
	if r.Key == int16(kmsg.OffsetCommit) || r.Key == int16(kmsg.OffsetDelete) {
		for _, topic := range client.TopicNames(req) {
			code = cmp.Or(code, hosts.Topic(rights.Read, topic).Code(kerr.CoordinatorNotAvailable))
		}
	}
	return code
}

// coordinatorCode returns 0 if this node coordinates the consumer group, else the error
// for clients. A node that hears nothing of the catalog may have been replaced.
func coordinatorCode(v *proxy.View, group string) int16 {
	switch id := v.Coordinator(group); {
	case id == -1, !v.CatalogReady:
		return kerr.CoordinatorNotAvailable.Code
	case id != v.Self:
		return kerr.NotCoordinator.Code
	case v.CoordinatorEpoch(group) == 0:
		return kerr.CoordinatorLoadInProgress.Code
	}
	return 0
}

// memberCode is coordinatorCode for members, whose clients do not expect to be told of
// loading.
func memberCode(v *proxy.View, group string) int16 {
	code := coordinatorCode(v, group)
	if code == kerr.CoordinatorLoadInProgress.Code {
		return kerr.CoordinatorNotAvailable.Code
	}
	return code
}

// brokerFailed returns the error for clients when this node's broker did not answer:
// that of memberCode if the consumer group has moved, else COORDINATOR_NOT_AVAILABLE.
func brokerFailed(r *client.Request, group string, cause error) int16 {
	r.NoteBroker(cause)
	return cmp.Or(memberCode(r.Cluster.View(), group), kerr.CoordinatorNotAvailable.Code)
}

// ownGroups returns the consumer groups that this node coordinates, and the errors of the
// others.
func ownGroups(v *proxy.View, groups []string) (own []string, codes map[string]int16) {
	codes = make(map[string]int16)
	for _, name := range groups {
		if code := coordinatorCode(v, name); code != 0 {
			codes[name] = code
		} else {
			own = append(own, name)
		}
	}
	return own, codes
}

// mixedGroups lists the consumer groups that this node's broker knows and this node
// coordinates. The broker may remember some that were deleted elsewhere: those have no
// members and have committed nothing.
func mixedGroups(r *client.Request, committed map[string]bool) ([]kmsg.ListGroupsResponseGroup, error) {
	req := kmsg.NewPtrListGroupsRequest()
	req.SetVersion(4) // the first that tells states
	resp, err := client.Ask[*kmsg.ListGroupsResponse](r, req)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	for i := range resp.Groups {
		resp.Groups[i].GroupType = typeClassic // the only one that brokers manage here
	}
	v := r.Cluster.View()
	return slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
		vacant := g.GroupState == stateDead || g.GroupState == stateEmpty
		return v.Coordinator(g.Group) != v.Self || vacant && !committed[g.Group]
	}), nil
}

func mixedDescribeGroups(r *client.Request, req *kmsg.DescribeGroupsRequest) (kmsg.Response, error) {
	req.Groups = client.Distinct(req.Groups)
	own, codes := ownGroups(r.Cluster.View(), req.Groups)
	described := make(map[string]kmsg.DescribeGroupsResponseGroup)
	if len(own) > 0 {
		question := *req
		question.Groups = own
		question.SetVersion(min(r.Version, 5)) // 6 has other answers about dead groups
		got, err := client.Ask[*kmsg.DescribeGroupsResponse](r, &question)
		if err != nil {
			for _, name := range own {
				codes[name] = brokerFailed(r, name, err)
			}
		} else {
			for _, g := range got.Groups {
				described[g.Group] = g
			}
		}
	}
	var committed map[string][]proxy.CommittedOffset
	var err error
	if len(described) > 0 {
		ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
		defer cancel()
		committed, err = r.Cluster.Committed(ctx, own)
	}
	resp := kmsg.NewPtrDescribeGroupsResponse()
	for _, name := range req.Groups {
		g, ok := described[name]
		_, known := committed[name]
		switch {
		case !ok:
			g = kmsg.NewDescribeGroupsResponseGroup()
			g.Group, g.ErrorCode = name, codes[name]
		case g.ErrorCode != 0 || g.State != stateDead && g.State != stateEmpty:
		case err != nil:
			g.ErrorCode = catalogCode(err)
		case !known:
			describeDead(r, &g)
		case g.State == stateDead: // at this broker
			g.State, g.ProtocolType = stateEmpty, "consumer"
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

// mixedDeleteGroups has the broker refuse if a consumer group has members, and then
// deletes in the catalog.
func mixedDeleteGroups(r *client.Request, req *kmsg.DeleteGroupsRequest) (kmsg.Response, error) {
	v := r.Cluster.View()
	own, codes := ownGroups(v, req.Groups)
	for _, name := range own {
		defer r.Cluster.NoteCommits(name)()
	}
	if len(own) > 0 {
		question := *req
		question.Groups = own
		got, err := client.Ask[*kmsg.DeleteGroupsResponse](r, &question)
		if err != nil {
			for _, name := range own {
				codes[name] = brokerFailed(r, name, err)
			}
		} else {
			ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
			defer cancel()
			for _, g := range got.Groups {
				if _, repeated := codes[g.Group]; repeated {
					continue
				}
				codes[g.Group] = forget(g.ErrorCode, func() error {
					return r.Cluster.DeleteGroup(ctx, g.Group, v.CoordinatorEpoch(g.Group))
				})
			}
		}
	}
	resp := kmsg.NewPtrDeleteGroupsResponse()
	client.Outline(resp, req)
	for i := range resp.Groups {
		resp.Groups[i].ErrorCode = codes[resp.Groups[i].Group]
	}
	return resp, nil
}

// forget deletes in the catalog unless the broker has refused. Each of the two may not
// know the consumer group: the broker if it is new here, the catalog if nothing was
// committed.
func forget(broker int16, inCatalog func() error) int16 {
	if broker != 0 && broker != kerr.GroupIDNotFound.Code {
		return broker
	}
	code := catalogCode(inCatalog())
	if broker == 0 && code == kerr.GroupIDNotFound.Code {
		return 0
	}
	return code
}

// mixedOffsetDelete has the broker say which topics the members still read, and then
// deletes in the catalog.
func mixedOffsetDelete(r *client.Request, req *kmsg.OffsetDeleteRequest) (kmsg.Response, error) {
	v := r.Cluster.View()
	if code := coordinatorCode(v, req.Group); code != 0 {
		return &kmsg.OffsetDeleteResponse{ErrorCode: code}, nil
	}
	defer r.Cluster.NoteCommits(req.Group)()
	got, err := client.Ask[*kmsg.OffsetDeleteResponse](r, req)
	if err != nil {
		return &kmsg.OffsetDeleteResponse{ErrorCode: brokerFailed(r, req.Group, err)}, nil
	}
	if got.ErrorCode != 0 && got.ErrorCode != kerr.GroupIDNotFound.Code {
		return got, nil
	}
	refused := make(map[partition]int16)
	for _, t := range got.Topics {
		for _, p := range t.Partitions {
			refused[partition{t.Topic, p.Partition}] = p.ErrorCode
		}
	}
	resp := deletableOffsets(r, v, req)
	if resp.ErrorCode != 0 {
		return resp, nil
	}
	var offsets []proxy.TopicPartition
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			p.ErrorCode = cmp.Or(refused[partition{t.Topic, p.Partition}], p.ErrorCode)
			if p.ErrorCode == 0 {
				offsets = append(offsets, v.Topics[t.Topic].At(p.Partition))
			}
		}
	}
	ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
	defer cancel()
	if code := forget(got.ErrorCode, func() error {
		return r.Cluster.DeleteOffsets(ctx, req.Group, v.CoordinatorEpoch(req.Group), offsets)
	}); code != 0 {
		return &kmsg.OffsetDeleteResponse{ErrorCode: code}, nil
	}
	return resp, nil
}
