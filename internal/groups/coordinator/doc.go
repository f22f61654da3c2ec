// Package coordinator manages the members of all consumer groups, share groups and streams groups. It runs on the leader of the
// catalog, the cluster's replicated metadata. It decides about a member's request, commits the decision, and only then responds.
// The next leader continues from what was committed, so members do not notice a failover.
//
// A Coordinator lives for one term of leadership. It calls the response callbacks with its lock held, so they must neither block
// nor call the coordinator.
//
// # Changing the protocol of a running group
//
// A ConsumerGroupHeartbeat converts a running classic group with one command. The generation becomes the group epoch, and each
// member owns its last committed assignment. As in Kafka, this requires the protocol type consumer and assignments without user
// data. JoinGroup, SyncGroup and Heartbeat then drive the same reconciliation as the new heartbeat.
//
// The group becomes a classic group again when only classic members are left and all have reached their target assignments. Before
// that, a member could still own a partition that is not in its assignment.
//
// # Streams groups
//
// A streams group's tasks are stored as partitions, so one reconciliation serves all group types. A member holds each active task,
// and its process's copy of any task, until it reports that it has given the task up. The catalog stores the topology as bytes, and
// package streams derives everything else from the topology and the topics.
package coordinator
