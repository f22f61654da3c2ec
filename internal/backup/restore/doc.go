// Package restore restores topics from a point of the backup. It writes the committed records to the node's own broker at their
// original offsets, hidden from clients. It then adopts each topic, which enters it in the cluster's catalog, and the other
// brokers copy it.
//
// The invariants are that no client sees half a topic, and that a consumer never sees a topic without its committed offsets.
//
// A restore never changes or deletes an existing ACL, quota, user or group config, including one that was set directly on a
// running broker. An existing user keeps its credentials, and gets none for the other SCRAM mechanism. Restored committed offsets
// have no leader epoch. A group's offsets are left out if a group of the other type (share or consumer) now has its name, and the
// plan warns about that. A restore of one topic restores only the configs of that topic's groups. A topic default that differs in
// the new cluster becomes the topic's own config.
//
// A plan for all topics names those that were deleted in the 24 hours before its point. Deletions within ten minutes of each other
// count as one, and the suggested point precedes the first of them. Internal topics do not count towards the half that makes a
// mass deletion. A topic that clients have created again counts as deleted until it has reached its old offsets.
//
// A plan's figures are estimates. The size of batches comes from a sample of the 32 largest topics, and the speed of the store is
// unknown. A broker that is down, or that does not report its free space, is not counted. The plan adds up a broker's log
// directories, but a restore waits as soon as one of them reaches disk.reserve. A topic is not served until the other brokers
// have room for it.
//
// # Crashes
//
// The plan is written to the file restore in data_dir, with a checksum, and a starting node reads it before it responds to any
// peer. While a topic is in the plan, nothing else adopts it. Every step can be repeated: writing continues at the ends of the
// staged files or of the broker's logs, and a new attempt to adopt drops the consumer offsets that were sent in advance. ACLs,
// quotas and users are created again only while no topic is served yet.
//
// If data_dir is lost, half a topic stays on the broker without a plan. The topic lockstep-scratch-restore therefore has a record
// for each topic that was begun, and one for each that was finished. An unfinished topic that only a restore has written is never
// adopted. It is not continued either, because it may come from another point. A new restore deletes it. If a broker that has
// part of an unfinished topic is down while the topic is restored again, its node later sets that part aside.
//
// # Passes
//
// A pass over the backup reads the header of every object, so topics share passes. The first pass has the topics that need less
// than a second, and each further pass those that need up to eight times as long (cost.go). Segment files are written for 512
// partitions at a time, so the batches of a wider topic may be read several times.
//
// # Writing
//
// Topics are written as segment files if possible, and by Produce otherwise. By Produce, 10^9 offsets without a record take 83
// MB. If segment files become usable during a restore, a topic starts again if its remaining fillers (placeholder records for
// missing offsets) would take more than twice as long. This happens once for each topic and start of the node. A restore by
// Produce spreads its partitions over four connections, and writes their leading and trailing fillers in turns.
//
// Segment files begin at the log start offset. They have gaps only if the restored topic is compacted, and then one filler if the
// last offset is empty. Any other topic gets fillers for all inner gaps, because the scrub, copies and share groups would take a
// missing batch for damage.
//
// The adoption reads a produced topic from end to end. Of a loaded topic it reads only each partition's last batch, because every
// checksum was checked while writing, and no hash describes a restored log.
//
// With --compact, a first reading finds the last offset of each key, identified by 128 bits of its SHA-256. That reading always
// begins at the log start offset, so every attempt chooses the same records. Tombstones and records without a key stay, and
// min.compaction.lag.ms does not apply.
package restore
