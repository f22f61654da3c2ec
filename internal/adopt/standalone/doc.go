// Package standalone keeps on a node's broker what that broker needs to go on alone, even if the node and its data_dir are lost.
//
// Committed offsets and group configs go to the broker's own coordinator, where clients find them without any further step. A topic's
// own configs cannot be in force while a node writes to it, so they wait in a hidden topic (State), until HandBack applies them.
//
// The broker is only ever written from this node's replicated state, and the cluster takes offsets from it only when it adopts a topic.
// The offsets of a topic that is not the cluster's, or whose replica this node does not serve, are therefore never changed.
//
// # Timing
//
// The groups are divided into shards by their names, and the shards take turns. Each group is thus written at most once in a period,
// however often it commits, and the broker gets an even load. A turn reads only the groups that have changed or whose copy is not
// complete. A shard is written a moment after it was read. By then the broker normally has the records and transaction markers that
// were committed before those offsets. An offset that is still beyond the broker's log is lowered to the log's end, and written again
// in the next period.
//
// # Checks
//
// A broker may lose offsets without a restart, so each group is read back: after its first commit, when its partitions change, when
// one of its topics has changed, and every few minutes. The last two kinds share a budget for each turn. A commit never waits for
// a check or a deletion. A group whose copy is not current is named in status, and in the State.
//
// # Expiry
//
// Kafka expires the offsets of a group that has had members by the time at which it became empty, whatever is committed later. Such
// a group is therefore deleted and written anew once. Its offsets then expire by the time of their commit, which the node repeats
// well within offsets.retention.minutes. Those of a streams group expire that way already. It is not deleted, because its application
// would have to convert a classic group, which can stop a coordinator of Kafka 4.2.0.
package standalone
