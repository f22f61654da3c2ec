// Package retention turns retention.ms and retention.bytes into committed log start offsets.
//
// If brokers deleted by time or size themselves, each would do so at its own moment and by the settings that it happens to have.
// Consumers would then see records vanish and return whenever the leader changes. Instead, a Raft group's leader finds what has
// expired (expire.go) and proposes a new log start offset, which every node applies with DeleteRecords.
//
// Retention never passes the last stable offset, and no record expires by one node's clock alone. It waits while a peer copies a
// log with transactions, because that copy would have to start again. Every node also reconciles the deletions that its broker
// made by itself (reconcile.go).
//
// A batch expires by time when its largest timestamp, and those of all earlier batches, are older than retention.ms. A batch
// without a timestamp ages from its append. A batch expires by size when at least retention.bytes follow it. An open transaction
// holds back retention, but not DeleteRecords. A cluster of one node trusts the clock that it starts with.
//
// A broker frees disk space at its own next check, by whole segments, and keeps its active segment. For a topic that has been
// empty for 30 s, the node sets retention.bytes=0 on its broker for two check intervals, and removes the setting before it
// appends. Meanwhile max.message.bytes=1 makes the broker refuse direct writes, which it would delete. In a topic that still has
// records, an empty partition keeps its last segment until it is written to after segment.ms.
package retention
