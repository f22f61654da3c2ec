// Package restore restores topics from a restore point ("point") of the backup. It writes the committed records to the node's own
// broker at their original offsets, hidden from clients. It then adopts each topic: it adds the topic to the catalog (the cluster's
// replicated metadata), and the other brokers copy it. A filler is a batch of placeholder records for offsets that have no record.
//
// The invariants are that no client sees a partly restored topic, and that no consumer sees a topic without its committed offsets.
//
// A restore never changes or deletes an existing rule (an ACL, quota, user or group config), including one that was set directly
// on a running broker. An existing user keeps its credentials, and gets none for the other SCRAM mechanism. Restored committed
// offsets have no leader epoch. A group's offsets are left out if a group of the other type (share or consumer) now has its name,
// and the plan warns about that. A restore of one topic restores only the configs of that topic's groups. A topic default that
// differs in the new cluster becomes the topic's own config.
//
// A plan for all topics lists the topics that were deleted in the 24 hours before its restore point. Deletions within ten minutes
// of each other count as one, and the plan suggests the point before the first of them. A mass deletion is one of more than half
// of the topics that are not internal. A topic that clients have recreated counts as deleted until it reaches its old offsets.
//
// A topic continues above the offsets that clients may have seen under its name (offsetgap.go). The plan fixes each partition's gap,
// and the adoption reserves it, so the restored log ends where it did at the point.
//
// A topic that was protected by an authorizer becomes visible only while the cluster requires one, and only after every node
// enforces the restored ACLs (authorizer.go).
//
// A plan's figures are estimates. The size of batches comes from a sample of the 32 largest topics, and the speed of the store is
// unknown. A broker that is down, or that does not report its free space, is not counted. The plan adds up a broker's log
// directories, but a restore waits as soon as one of them reaches disk.reserve. A topic is not served until the other brokers
// have room for it.
//
// A topic that is in use is paused, stored, deleted and written again, with its old records in front (inuse.go, takeover.go and
// merge.go).
//
// # Crashes
//
// The plan is written to the file restore in data_dir, with a checksum, and a starting node reads it before it responds to any
// peer. While a topic is in the plan, nothing else adopts it. Every step can be repeated: writing continues at the ends of the
// staged files or of the broker's logs, and a new attempt to adopt drops the consumer offsets that were sent in advance. ACLs,
// quotas and users are created again only while no topic is served yet.
//
// If data_dir is lost, a partly restored topic stays on the broker without a plan. The topic lockstep-scratch-restore therefore gets
// a record (a mark) when a topic's restore begins, and another when it ends. An unfinished topic that only a restore has written is
// never adopted. It is not resumed either, because it may come from another restore point. A new restore deletes it. If the broker
// with the unfinished topic is down while the topic is restored again, its node later sets the unfinished copy aside.
//
// # Passes
//
// A pass over the backup reads the header of every object, so topics share passes. The first pass has the topics that need less
// than a second, and each further pass those that need up to eight times as long (cost.go). Segment files are written for 512
// partitions at a time, so the batches of a topic with more partitions may be read several times.
//
// # Writing
//
// Topics are written as segment files if possible, and with Produce requests otherwise. Produce cannot skip offsets, so empty
// offsets are padded with fillers, which take 83 MB for 10^9 offsets. If segment files become usable during a restore, a topic is
// restarted if its remaining fillers would take more than twice as long as the files. This happens at most once per topic until
// the node restarts. Produce uses four connections, and pads the partitions round-robin.
//
// Segment files begin at the log start offset. They have offset gaps only if the restored topic is compacted, and then one filler
// if the last offset is empty. Any other topic gets fillers for all inner gaps, because replica verification, replica copies and
// share groups would treat a missing batch as corruption.
//
// Adoption reads the whole log of a topic that was written with Produce. For segment files it reads only each partition's last
// batch, because every checksum was checked while writing, and a restored log has no committed hash to compare with.
//
// With --compact, a first pass finds the last offset of each key, identified by 128 bits of its SHA-256. That pass always begins
// at the log start offset, so every attempt chooses the same records. Tombstones and records without a key are kept, and
// min.compaction.lag.ms does not apply.
package restore
