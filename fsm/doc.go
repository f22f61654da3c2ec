// Package fsm implements the replicated state machines: what every node computes from a Raft group's log.
//
// This package is not a public API. Only Lockstep uses it, and any release may change it.
//
// A Group holds the state of its partitions: their offsets, their producers' sequence numbers, their open transactions, and a
// running hash of each log. It holds no records, which the brokers store. Group 0 also holds the Catalog, the cluster's metadata:
// topics, nodes, consumer groups, transactional ids, ACLs, quotas and users.
//
// For a Produce, the state machine does what a Kafka partition leader does. It checks the producer's epoch and sequence number,
// recognizes a retry of one of the last five batches, and assigns the next offsets.
//
// The package maintains these invariants:
//
//   - It is deterministic. It uses no clock, randomness, I/O or node settings, so the same log gives the same offsets, results and
//     bytes on every node. Time is an input: each entry advances a replicated clock.
//   - A group reads only its own log. The result for one partition never depends on another partition, so a single partition can be
//     replayed alone.
//   - A state has exactly one encoding, and existing logs must always replay with the same result.
//   - An unknown command or field stops the node, because skipping it would make the state diverge. A new command belongs to a
//     feature level, and is proposed only when every member supports that level; see FeatureLevel.
//
// # Indexes and changes
//
// A command for one topic does not scan the others, and a reader need not either. ChangedTopics, ChangedPartitions and
// consumers.State.ChangedGroups say what has changed since the reader last looked. These journals and the indexes beside them are
// not encoded. A decoded state rebuilds its indexes and starts new journals, so its readers read everything once.
//
// # Idle producers
//
// The state machine knows no memory limit. EvictProducers names a time of the replicated clock, and spares open transactions and
// the last 15 minutes. A group's leader proposes the first such command within a second of the first producer. From then on a
// duplicate counts as activity, and a partition exceeds MaxProducers rather than evict a recent producer.
//
// A new producer must begin with sequence number 0, while an evicted one may continue with any. A partition tells them apart by the
// highest id that it has evicted. An adopted or recreated partition has no such id, until a leader that has run for a day gives it
// the catalog's next producer id.
//
// # Recovery from a lost quorum
//
// PlanRecovery compares the logs of the surviving node, and Recover applies the result. For each topic the newest state wins:
// partitions that only the catalog lists are opened empty, and the highest config revision goes to all groups. Committed offsets
// and the ranges of accepted losses are cut at the log ends. Transaction numbers, the state epochs of share-partitions and the
// producer epoch under which brokers are written all contain the number of recoveries, so they cannot repeat.
package fsm

// Rules on imports, which treetest checks:
//   - fsm must not import net: fsm is pure: the same entries give the same state on every node.
//   - fsm must not import lockstep/proxy: fsm does not know who proposes.
//   - fsm must not import lockstep/transport: fsm does not know how entries travel.
//   - fsm outside tests must not import os: fsm is pure: no input or output.
//   - fsm outside tests must not import math/rand, crypto/rand: fsm is pure: nothing random.
//   - fsm/partlog must not import lockstep except lockstep/kafkawire, lockstep/fsm/codec: partlog is a leaf: it describes a log and
//     knows nobody who writes or reads it.
