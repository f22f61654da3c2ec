package rights

import (
	"context"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type groupPermission struct {
	op    Operations
	group string
}

// These errors mean that authorization passed: the broker authorizes first, even if its coordinator is not ready (KafkaApis,
// GroupCoordinatorService). It may also still have a group of that name from before Lockstep.
var (
	afterGroup     = []*kerr.Error{kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress, kerr.NotCoordinator, kerr.InvalidGroupID, kerr.GroupIDNotFound}
	afterHeartbeat = append([]*kerr.Error{kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress}, afterGroup...)
	afterDelete    = append([]*kerr.Error{kerr.NonEmptyGroup}, afterGroup...)
)

// Group asks whether the client may Read, Describe or Delete a consumer group.
func (c Checker) Group(ctx context.Context, op Operations, name string) Decision {
	if !c.Authorizes {
		return yes
	}
	return c.Groups(ctx, op, []string{name}).Of(name)
}

// Groups is Group for several. It stops probing when the broker does not respond.
func (c Checker) Groups(ctx context.Context, op Operations, names []string) Decisions {
	if !c.Authorizes {
		return allYes
	}
	now := time.Now()
	vs := Decisions{each: make(map[string]Decision, len(names))}
	var missing []string
	for _, name := range distinct(names) {
		if _, ok := c.groups.get(groupPermission{op, name}, now, c.aclsChanged()); ok {
			vs.each[name] = yes
		} else if op == Describe && !utf8.ValidString(name) { // the broker would check another name
			vs.each[name] = noGroup
		} else {
			missing = append(missing, name)
		}
	}
	if err := c.askGroups(ctx, op, missing, vs.each); err != nil {
		vs.rest = c.unknown(err)
	}
	for _, name := range missing {
		if vs.each[name].yes && len(name) <= maxNameBytes {
			c.groups.put(groupPermission{op, name}, struct{}{}, now)
		}
	}
	if len(vs.each) > 0 {
		hosts := c.Hosts(ctx)
		for name, v := range vs.each {
			vs.each[name] = v.and(hosts.Group(op, name))
		}
	}
	return vs.about(c.Denials, op, kmsg.ACLResourceTypeGroup)
}

// askGroups fills in the broker's decisions, as far as it responds.
func (c Checker) askGroups(ctx context.Context, op Operations, names []string, decisions map[string]Decision) error {
	if op == Describe && len(names) > 0 {
		resp, err := c.ask[*kmsg.DescribeGroupsResponse](ctx, 3, &kmsg.DescribeGroupsRequest{Groups: names})
		if err != nil {
			return err
		}
		for _, g := range resp.Groups {
			decisions[g.Group] = c.read(g.ErrorCode, nil, afterGroup)
		}
		return nil
	}
	for _, name := range names {
		if op == Delete { // the request names no topic, so nothing is deleted
			resp, err := c.ask[*kmsg.OffsetDeleteResponse](ctx, 0, &kmsg.OffsetDeleteRequest{Group: name})
			if err != nil {
				return err
			}
			decisions[name] = c.read(resp.ErrorCode, nil, afterDelete)
			continue
		}
		resp, err := c.ask[*kmsg.HeartbeatResponse](ctx, 0, &kmsg.HeartbeatRequest{Group: name, Generation: -1}) // of no member
		if err != nil {
			return err
		}
		decisions[name] = c.read(resp.ErrorCode, nil, afterHeartbeat)
	}
	return nil
}

// GroupOperations returns a lookup of the client's authorized operations on groups, NoOperations if unknown. The result is only
// for responses, never for access decisions.
func (c Checker) GroupOperations(ctx context.Context, names []string) func(name string) Operations {
	allowed := make(map[string]Operations, len(names))
	resp, err := c.ask[*kmsg.DescribeGroupsResponse](ctx, 3, &kmsg.DescribeGroupsRequest{Groups: names, IncludeAuthorizedOperations: true})
	hosts := c.Hosts(ctx)
	if err != nil {
		c.Broker.NoteBroker(err)
	} else if hosts.cause == nil {
		for _, g := range resp.Groups {
			allowed[g.Group] = g.AuthorizedOperations &^ (hosts.barred(kmsg.ACLResourceTypeGroup, g.Group) &^ NoOperations)
		}
	}
	return func(name string) Operations {
		if ops, ok := allowed[name]; ok {
			return ops
		}
		return NoOperations
	}
}
