package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// probeGroup is the consumer group whose coordinator PrepareGroups asks for. It never has
// members.
const probeGroup = "lockstep-probe"

// PrepareGroups makes the broker create __consumer_offsets, and returns when the broker can
// coordinate consumer groups. Kafka creates that topic when a client first asks for a
// coordinator, but clients ask the proxy instead. Call PrepareGroups whenever the broker comes
// up.
func (a *Admin) PrepareGroups(ctx context.Context) error {
	err := await(ctx, func() (bool, error) {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKey = probeGroup
		resp, err := req.RequestWith(ctx, a.caller)
		if err != nil {
			return false, err
		}
		return resp.ErrorCode == 0, codeError(resp.ErrorCode, resp.ErrorMessage)
	})
	if err != nil {
		return fmt.Errorf("make the broker ready for consumer groups: %w", err)
	}
	return nil
}

// groupEmpty is Kafka's name for the state of a group without members.
const groupEmpty = "Empty"

// OccupiedGroups returns the consumer groups that have members. If the broker does not return
// the groups' states, it returns all groups.
func (a *Admin) OccupiedGroups(ctx context.Context) ([]string, error) {
	list, err := a.listGroups(ctx)
	if err != nil {
		return nil, err
	}
	var groups []string
	for _, g := range list {
		if g.GroupState != groupEmpty {
			groups = append(groups, g.Group)
		}
	}
	return groups, nil
}

func (a *Admin) listGroups(ctx context.Context) ([]kmsg.ListGroupsResponseGroup, error) {
	resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, a.caller)
	if err == nil {
		err = codeError(resp.ErrorCode, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("list the broker's consumer groups: %w", err)
	}
	return resp.Groups, nil
}

// groupsPerRequest is how many consumer groups one request describes.
const groupsPerRequest = 200

// EvictMembers removes every member of consumer groups, as
// Admin.removeMembersFromConsumerGroup does, and returns their number. A group that the
// broker does not know has none. If the broker has not loaded a group yet, EvictMembers
// returns an error.
func (a *Admin) EvictMembers(ctx context.Context, groups []string) (int, error) {
	evicted := 0
	for part := range slices.Chunk(groups, groupsPerRequest) {
		described, err := a.describeGroups(ctx, part)
		if err != nil {
			return evicted, err
		}
		for _, g := range described {
			if len(g.Members) == 0 {
				continue
			}
			if err := a.removeMembers(ctx, &g); err != nil {
				return evicted, fmt.Errorf("remove the members of consumer group %s: %w", g.Group, err)
			}
			evicted += len(g.Members)
		}
	}
	return evicted, nil
}

func (a *Admin) describeGroups(ctx context.Context, groups []string) ([]kmsg.DescribeGroupsResponseGroup, error) {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = groups
	resp, err := req.RequestWith(ctx, a.caller)
	if err != nil {
		return nil, fmt.Errorf("describe %d consumer groups: %w", len(groups), err)
	}
	for _, g := range resp.Groups {
		if err := codeError(g.ErrorCode, nil); err != nil {
			return nil, fmt.Errorf("describe consumer group %s: %w", g.Group, err)
		}
	}
	return resp.Groups, nil
}

func (a *Admin) removeMembers(ctx context.Context, g *kmsg.DescribeGroupsResponseGroup) error {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Group = g.Group
	for _, m := range g.Members {
		leaving := kmsg.NewLeaveGroupRequestMember()
		leaving.MemberID, leaving.InstanceID = m.MemberID, m.InstanceID
		req.Members = append(req.Members, leaving)
	}
	resp, err := req.RequestWith(ctx, once{a.caller})
	if err != nil {
		return err
	}
	codes := []int16{resp.ErrorCode}
	for _, m := range resp.Members {
		codes = append(codes, m.ErrorCode)
	}
	for _, code := range codes {
		if code == kerr.UnknownMemberID.Code {
			continue // the member has left by itself
		}
		if err := codeError(code, nil); err != nil {
			return err
		}
	}
	return nil
}
