package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DeleteGroup deletes a group with its offsets. A group that does not exist is success. If the group has members, the error is
// ErrGroupOccupied.
func (a *Admin) DeleteGroup(ctx context.Context, group string) error {
	err := a.deleteGroup(ctx, group)
	if !HasCode(err, kerr.UnknownServerError, kerr.MessageTooLarge, kerr.RecordListTooLarge) {
		return err
	}

	// Kafka 4 returns UNKNOWN_SERVER_ERROR if the tombstones do not fit into one batch.
	has, unread := a.GroupOffsets(ctx, group, "")
	var offsets []TopicOffset
	for topic, some := range has {
		for _, o := range some {
			offsets = append(offsets, TopicOffset{Topic: topic, Partition: o.Partition})
		}
	}
	if unread != nil || offsetsPerCommit(group, offsets) == len(offsets) {
		return err
	}
	if err := a.DeleteOffsets(ctx, group, offsets); err != nil {
		return err
	}
	return a.deleteGroup(ctx, group)
}

func (a *Admin) deleteGroup(ctx context.Context, group string) error {
	resp, err := (&kmsg.DeleteGroupsRequest{Groups: []string{group}}).RequestWith(ctx, a.caller)
	if err == nil && len(resp.Groups) != 1 {
		err = fmt.Errorf("%w: DeleteGroups without the group", ErrMalformed)
	}
	if err == nil {
		err = deletionError(resp.Groups[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("delete group %.100q: %w", group, err)
	}
	return nil
}

// DeleteOffsets deletes what a consumer group has committed for some partitions. Its errors are those of DeleteGroup.
func (a *Admin) DeleteOffsets(ctx context.Context, group string, offsets []TopicOffset) error {
	return inBatches(ctx, group, offsets, func(some []TopicOffset) error { return a.deleteOffsets(ctx, group, some) })
}

func (a *Admin) deleteOffsets(ctx context.Context, group string, offsets []TopicOffset) error {
	req := kmsg.OffsetDeleteRequest{Group: group}
	for _, o := range offsets {
		partitions := []kmsg.OffsetDeleteRequestTopicPartition{{Partition: o.Partition}}
		req.Topics = append(req.Topics, kmsg.OffsetDeleteRequestTopic{Topic: o.Topic, Partitions: partitions})
	}
	resp, err := req.RequestWith(ctx, a.caller)
	if err == nil {
		err = deletionError(resp.ErrorCode)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				err = cmp.Or(err, deletionError(p.ErrorCode))
			}
		}
	}
	if err != nil {
		return fmt.Errorf("delete offsets of group %.100q: %w", group, err)
	}
	return nil
}

func deletionError(code int16) error {
	switch code {
	case kerr.GroupIDNotFound.Code, kerr.UnknownTopicOrPartition.Code:
		return nil
	case kerr.NonEmptyGroup.Code, kerr.GroupSubscribedToTopic.Code:
		return ErrGroupOccupied
	}
	return codeError(code, nil)
}

// RemoveMembers ends the sessions of a consumer group's members. A broker remembers those from before a migration for their session
// timeout after each of its starts, and refuses other commits meanwhile. The members of share groups and streams groups stay.
func (a *Admin) RemoveMembers(ctx context.Context, group string) error {
	members, err := a.classicMembers(ctx, group)
	if err == nil && len(members) == 0 {
		members, err = a.consumerProtocolMembers(ctx, group)
	}
	if err == nil && len(members) > 0 {
		// The caller's next request shows whether a member is left, so the codes are not needed.
		_, err = (&kmsg.LeaveGroupRequest{Group: group, Members: members}).RequestWith(ctx, a.caller)
	}
	if err != nil && !errors.Is(err, ErrUnsupported) {
		return fmt.Errorf("remove the former members of group %.100q: %w", group, err)
	}
	return nil
}

func (a *Admin) classicMembers(ctx context.Context, group string) (members []kmsg.LeaveGroupRequestMember, err error) {
	resp, err := (&kmsg.DescribeGroupsRequest{Groups: []string{group}}).RequestWith(ctx, a.caller)
	if err != nil {
		return nil, err
	}
	for _, g := range resp.Groups {
		for _, m := range g.Members {
			members = append(members, kmsg.LeaveGroupRequestMember{MemberID: m.MemberID, InstanceID: m.InstanceID})
		}
	}
	return members, nil
}

func (a *Admin) consumerProtocolMembers(ctx context.Context, group string) (members []kmsg.LeaveGroupRequestMember, err error) {
	resp, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}).RequestWith(ctx, a.caller)
	if err != nil {
		return nil, err
	}
	for _, g := range resp.Groups {
		for _, m := range g.Members {
			members = append(members, kmsg.LeaveGroupRequestMember{MemberID: m.MemberID, InstanceID: m.InstanceID})
		}
	}
	return members, nil
}
