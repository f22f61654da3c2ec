// Package restore restores topics from a point of the backup. It writes the committed records to the node's own broker, hidden
// from clients, and then adopts the topic: enters it in the cluster's catalog. The other brokers copy it.
//
// A plan's figures are estimates. The size of batches comes from a sample of the 32 largest topics, and the speed of the store is
// unknown. A broker that is down, or that does not report its free space, is not counted. The plan adds up a broker's log
// directories, but a restore waits as soon as one of them reaches disk.reserve. A topic is not served until the other brokers
// have room for it.
//
// Produce needs a filler for every offset without a record, and 10^9 such offsets take 83 MB. Segment files need no fillers below
// the log start or in a compacted topic. If segment files are allowed in the middle of a restore by Produce, and the node is
// restarted, a topic that needs many fillers starts again as segment files.
//
// With --compact, tombstones and records without a key stay, and min.compaction.lag.ms does not apply.
//
// A restore never changes or deletes an existing ACL, quota, user or group config, including one that was set directly on a
// running broker. An existing user keeps its credentials, and gets none for the other SCRAM mechanism. Restored committed offsets
// have no leader epoch.
//
// If a broker that has part of an unfinished topic is down while the topic is restored again, its node later sets that part
// aside.
package restore
