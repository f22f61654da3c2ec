package inventory

import "time"

// These types are the JSON of /topics and /groups. A number that is not known is nil.
// Clients choose the names of groups, members and protocols, so those can contain any bytes. JSON shows bytes that are
// not UTF-8 as U+FFFD.

// Origin says where and when a Snapshot was taken, and what it lacks.
type Origin struct {
	NodeID int32     `json:"node_id"`
	Taken  time.Time `json:"taken"`
	// Stale is set if no majority has confirmed the node's catalog. Topics, groups and commits may then be missing,
	// and so may the leaders and complete replicas on nodes that it cannot reach.
	Stale bool `json:"stale"`
	// Warnings say why something is not known.
	Warnings []string `json:"warnings,omitempty"`
}

// From returns the Origin of any result that embeds one.
func (o Origin) From() Origin { return o }

// TopicList has all topics, by name.
type TopicList struct {
	Origin
	Topics []Topic `json:"topics"`
}

// Topic sums up its partitions. A sum is unknown if one of its terms is.
type Topic struct {
	Name             string   `json:"name"`
	PartitionCount   int      `json:"partition_count"`
	SizeBytes        *int64   `json:"size_bytes"`
	RecordsPerSecond *float64 `json:"records_per_second"`
	RaftGroups       []uint32 `json:"raft_groups"`
	Leaders          []int32  `json:"leaders"`
	// ReplicaCount and CompleteCount are those of the partition that lacks the most replicas.
	ReplicaCount    int `json:"replica_count"`
	CompleteCount   int `json:"complete_count"`
	UnderReplicated int `json:"under_replicated_partitions"`
	Leaderless      int `json:"leaderless_partitions"`
	// DisksFull is set while a partition refuses producers for lack of space.
	DisksFull bool `json:"disks_full,omitempty"`
}

// TopicDetail is a topic with its partitions.
type TopicDetail struct {
	Origin
	Topic
	Partitions []Partition `json:"partitions"`
}

// Partition is one partition of a topic.
type Partition struct {
	Partition int32   `json:"partition"`
	RaftGroup uint32  `json:"raft_group"`
	Leader    *int32  `json:"leader"`
	Replicas  []int32 `json:"replicas"`
	// Complete are the replicas that are known to be complete, as package safety counts them.
	Complete    []int32 `json:"complete"`
	StartOffset *int64  `json:"start_offset"`
	EndOffset   *int64  `json:"end_offset"`
	// SizeBytes is the size of one complete replica, if possible the leader's.
	SizeBytes *int64 `json:"size_bytes"`
	// RecordsPerSecond is how fast EndOffset grows, so transaction markers count too.
	RecordsPerSecond *float64 `json:"records_per_second"`

	disksFull bool
}

// GroupList has all groups, by name.
type GroupList struct {
	Origin
	Groups []Group `json:"groups"`
}

// Group is a consumer, share or streams group.
type Group struct {
	Name        string `json:"name"`
	Type        string `json:"type"`  // classic, consumer, share or streams
	State       string `json:"state"` // Kafka's word for it, or StateUnknown
	MemberCount *int   `json:"member_count"`
	// OffsetCount is the number of partitions in which the group has an offset.
	OffsetCount *int `json:"offset_count"`
	// Lag is the sum over those partitions. It is nil if there are none, or if the lag in one of them is unknown.
	Lag *int64 `json:"lag"`
}

// StateUnknown is a group's state while its coordinator cannot be asked.
const StateUnknown = "Unknown"

// GroupDetail is a group with its members and partitions.
type GroupDetail struct {
	Origin
	Group
	Coordinator *int32   `json:"coordinator"`
	Members     []Member `json:"members"`
	// Partitions are those that have an offset or are assigned, by topic and number.
	Partitions []GroupPartition `json:"partitions"`
}

// Member is a member of a group. While a classic group prepares a rebalance, the members are those of its last generation. A
// member of a streams group has the input partitions of its active tasks.
type Member struct {
	ID             string `json:"id"`
	InstanceID     string `json:"instance_id,omitempty"`
	ClientID       string `json:"client_id"`
	Host           string `json:"host"`
	PartitionCount *int   `json:"partition_count"`
}

// GroupPartition is a group's progress in one partition.
type GroupPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Offset is the committed offset, or a share group's start offset.
	Offset      *int64 `json:"offset"`
	StartOffset *int64 `json:"start_offset"`
	EndOffset   *int64 `json:"end_offset"`
	// Lag is negative if the offset is beyond the log end. The group's sum leaves such a partition out.
	Lag *int64 `json:"lag"`
	// Members are indexes into GroupDetail.Members. Repeating a long id for every partition would multiply its size.
	Members []int `json:"members"`
}
