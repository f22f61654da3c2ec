// Package retention turns retention.ms and retention.bytes into committed log start offsets.
//
// Brokers do not delete by time or size: they would each do it at their own moment, by the settings that they happen to have. A
// Raft group's leader finds what has expired (expire.go) and proposes it. Every node reconciles deletions that its broker made
// anyway (reconcile.go).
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
