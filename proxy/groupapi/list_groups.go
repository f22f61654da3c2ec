package groupapi

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
)

// States and types of consumer groups, in Kafka's words.
const (
	stateDead   = "Dead"
	stateEmpty  = "Empty"
	typeClassic = "classic"
)

// ListGroups 0 to 5. As in Kafka each node lists the consumer groups that it
// coordinates: those with members, and those that have only committed.
func listGroups(r *client.Request, req *kmsg.ListGroupsRequest) (kmsg.Response, error) {
	resp := kmsg.NewPtrListGroupsResponse()
	ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
	defer cancel()
	groups, code := coordinatedGroups(ctx, r)
	if code == kerr.NotCoordinator.Code { // only the coordinator has groups
		return resp, nil
	}
	resp.ErrorCode = code
	if code != 0 {
		return resp, nil
	}
	state := wanted(req.StatesFilter)
	kind := wanted(req.TypesFilter)
	groups = slices.DeleteFunc(groups, func(g kmsg.ListGroupsResponseGroup) bool { return !state(g.GroupState) || !kind(g.GroupType) })
	if resp.Groups, code = visibleGroups(r, groups); code != 0 {
		return &kmsg.ListGroupsResponse{ErrorCode: code}, nil
	}
	slices.SortFunc(resp.Groups, func(a, b kmsg.ListGroupsResponseGroup) int { return strings.Compare(a.Group, b.Group) })
	return resp, nil
}

// visibleGroups returns the groups that the client may see.
func visibleGroups(r *client.Request, groups []kmsg.ListGroupsResponseGroup) ([]kmsg.ListGroupsResponseGroup, int16) {
	names := make([]string, len(groups))
	for i, g := range groups {
		names[i] = g.Group
	}
	allowed, err := r.May().ListedGroups(r.Context, names)
	if err != nil { // omitting a group would imply that it does not exist
		return nil, kerr.CoordinatorNotAvailable.Code
	}
	return slices.DeleteFunc(groups, func(g kmsg.ListGroupsResponseGroup) bool { return !allowed.Of(g.Group).Yes() }), 0
}

// coordinatedGroups returns the consumer groups that this node coordinates.
func coordinatedGroups(ctx context.Context, r *client.Request) ([]kmsg.ListGroupsResponseGroup, int16) {
	c, code := coordinatorHere(r)
	if code != 0 {
		return nil, code
	}
	groups := c.List()
	names, err := r.Cluster.CommittedGroups(ctx)
	if err != nil {
		return nil, catalogCode(err)
	}
	committed := make(map[string]bool, len(names))
	for _, name := range names {
		committed[name] = true
	}
	for _, g := range groups {
		delete(committed, g.Group)
	}
	for name := range committed {
		groups = append(groups, kmsg.ListGroupsResponseGroup{Group: name, GroupState: stateEmpty, GroupType: typeClassic})
	}
	return groups, 0
}

// wanted returns a case-insensitive match against a filter; an empty filter matches all. Results are cached per value, so a long
// filter is scanned only a few times.
func wanted(filter []string) func(value string) bool {
	known := make(map[string]bool)
	return func(value string) bool {
		if _, ok := known[value]; !ok {
			known[value] = len(filter) == 0 || slices.ContainsFunc(filter, func(s string) bool { return strings.EqualFold(s, value) })
		}
		return known[value]
	}
}
