package proxy

import (
	"context"
)

// ConsumerGroups is what the rest of the node knows of consumer groups.
type ConsumerGroups interface {
	// Coordinator returns the group coordinator if this node leads the catalog and is ready, else nil.
	Coordinator() Coordinator
	// AwaitCoordinator reports whether this node has a Coordinator. It waits as long as one may be
	// about to begin: while the catalog has no leader, or this node leads it.
	AwaitCoordinator(ctx context.Context) bool

	// Gone reports whether this node has seen that another node's process ended. The View may
	// show that node for a moment longer.
	Gone(node int32) bool

	// Committed returns what consumer groups have committed, by name, without those that have
	// committed nothing. It sees every commit that any node acknowledged before the call.
	Committed(ctx context.Context, groups []string) (map[string][]CommittedOffset, error)

	// CommittedGroups returns the names of all consumer groups that have committed something. It
	// is as up to date as Committed.
	CommittedGroups(ctx context.Context) ([]string, error)

	// HasGroups reports whether this node knows of any group.
	HasGroups() bool
	// HasGroup reports whether this node knows of a group with exactly that name.
	HasGroup(name string) bool
	// OffsetsLog returns nil unless this node leads the catalog.
	OffsetsLog() OffsetsLog

	// GroupConfigs returns what is set for each group. It is as up to date as Committed.
	GroupConfigs(ctx context.Context) (map[string]map[string]string, error)
	// AlterGroupConfig deletes some configs of a group, and then sets others. The caller has validated them.
	AlterGroupConfig(ctx context.Context, group string, set map[string]string, deleted []string) error
}

// CommittedOffset is what a consumer group has committed for a partition.
type CommittedOffset struct {
	Topic       string
	Partition   int32
	Offset      int64
	LeaderEpoch int32 // -1: none
	Metadata    string
	// Unstable says that a transaction that is not completed has a pending offset here. If nothing is committed yet,
	// Offset is -1.
	Unstable bool
}

// TopicPartition names a partition by the catalog's topic id.
type TopicPartition struct {
	Topic     uint64
	Partition int32
}
