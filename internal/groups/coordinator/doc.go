// Package coordinator is the group coordinator for consumer groups, share groups and streams groups. It runs on the Raft leader of the
// catalog. The catalog is the cluster's replicated metadata: the topics, and each group's members and offsets. The coordinator commits
// each change of a group before it responds to the member. The next leader continues from the committed state, so a failover causes no
// rebalance.
//
// As in Kafka, a classic group rebalances with JoinGroup and SyncGroup, and its group leader computes the assignment. In a modern
// group (a consumer-protocol, share or streams group), the coordinator computes a target assignment, and each member reconciles
// towards it through its heartbeats.
//
// A Coordinator lives for one Raft term. It calls the response callbacks with its lock held, so they must neither block nor call
// the Coordinator.
//
// # Changing the protocol of a running group
//
// A ConsumerGroupHeartbeat upgrades a running classic group with one command. The generation becomes the group epoch, and each member
// owns its last committed assignment. As in Kafka, this requires the protocol type "consumer" and assignments without user data.
// JoinGroup, SyncGroup and Heartbeat then drive the same reconciliation as ConsumerGroupHeartbeat.
//
// The group is downgraded to a classic group when only classic members are left and all have reached their target assignments. Any
// earlier, a member could still own a partition that is not in its assignment.
//
// # Streams groups
//
// A streams group's tasks are stored as partitions, so all group types share one reconciliation. A member owns a task until it reports
// that it has revoked the task. Until then no other member gets that task as an active one, and no thread of the same process gets a
// copy of it. The catalog stores the encoded topology, and package streams derives the rest from it and the topics.
package coordinator
