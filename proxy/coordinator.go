package proxy

import "github.com/twmb/franz-go/pkg/kmsg"

// Coordinator manages the members and offsets of all consumer groups. A method with a callback calls
// it once, when the outcome is committed.
type Coordinator interface {
	Join(req *kmsg.JoinGroupRequest, from Sender, respond func(*kmsg.JoinGroupResponse))
	Sync(req *kmsg.SyncGroupRequest, respond func(*kmsg.SyncGroupResponse))
	Heartbeat(req *kmsg.HeartbeatRequest) int16
	Leave(req *kmsg.LeaveGroupRequest, respond func(*kmsg.LeaveGroupResponse))

	// ConsumerHeartbeat serves the consumer protocol (KIP-848). When a member's regex is resolved, visible filters the matching
	// topics down to those that the client may describe, or returns an error code for the response.
	ConsumerHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest, from Sender, visible func(topics []string) ([]string, int16),
		respond func(*kmsg.ConsumerGroupHeartbeatResponse))

	ShareHeartbeat(req *kmsg.ShareGroupHeartbeatRequest, from Sender, respond func(*kmsg.ShareGroupHeartbeatResponse))
	DescribeShare(group string) (d kmsg.ShareGroupDescribeResponseGroup, known bool)
	// AlterShareOffsets sets a share group's start offsets, or deletes those of some topics. It waits for the commit.
	AlterShareOffsets(group string, starts map[TopicPartition]int64, deleted []uint64) *KafkaError

	// StreamsHeartbeat waits for the commit. It also returns the internal topics to create, which are never modified.
	StreamsHeartbeat(req *kmsg.StreamsGroupHeartbeatRequest, from Sender) (*kmsg.StreamsGroupHeartbeatResponse, []kmsg.CreateTopicsRequestTopic)
	DescribeStreams(group string) (d kmsg.StreamsGroupDescribeResponseGroup, known bool)

	List() []kmsg.ListGroupsResponseGroup
	Describe(group string) (d kmsg.DescribeGroupsResponseGroup, known bool)
	DescribeConsumer(group string) (d kmsg.ConsumerGroupDescribeResponseGroup, known bool)
	Delete(group string, done func(code int16))

	ValidateOffsetFetch(group, member string, epoch int32) int16
	// Commit calls done with one code for the whole request, or with one for each offset.
	Commit(req *kmsg.OffsetCommitRequest, retentionMs int64, offsets []OffsetToCommit, done func(code int16, each []int16))
	// DeleteOffsets skips the topics that members subscribe to, and reports them in subscribed.
	DeleteOffsets(group string, topics []TopicOffsets, done func(code int16, subscribed map[string]bool))
}

// Sender identifies the client of a request.
type Sender struct {
	ID   string
	Host string
}

// OffsetToCommit is one partition's part of a commit.
type OffsetToCommit struct {
	Partition   TopicPartition
	Offset      int64
	LeaderEpoch int32 // -1: none
	Metadata    string
}

// TopicOffsets names partitions of one topic.
type TopicOffsets struct {
	Topic      string
	Partitions []TopicPartition
}
