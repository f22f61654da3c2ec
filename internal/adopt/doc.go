// Package adopt migrates brokers into and out of a cluster. It adopts the topics that a broker held before Lockstep, and hands
// offsets and configs back to the broker when Lockstep is removed.
//
// # Migrating a running broker
//
// The first node performs these steps before it serves clients. Each step can be repeated after a crash.
//
//  1. It adopts ACLs and quotas. The node then has its own quota, and reads at full speed.
//  2. It logs the hanging transactions. They may have been committed, and their markers cannot be reconstructed, so their topics
//     wait for lockstep adopt --abort-open.
//  3. It adopts the transactional ids. This must precede the abort, which raises the epoch on the broker but not in the client.
//  4. It has the broker abort its open transactions, and reads all committed offsets.
//  5. It adopts each topic, with the last five batches of each producer.
//  6. It records the initial topic listing in the catalog, which ends the migration.
//
// A topic that cannot be adopted at once deduplicates retries of only its newest 2,000 batches, shared equally among its
// partitions, with at least five for each.
//
// A broker does not say which transaction protocol its producers use. Each is therefore treated as one of the second protocol until
// it adds a partition itself; see txnids.Handover.
//
// # Adopting from several brokers
//
// A topic keeps the topic id, leader epochs and committed offsets of the chosen replica's broker. Offsets that a group committed
// for the topic on another broker are dropped. Transactional ids are kept only in a migration. Offset gaps in a topic that is not
// compacted are refused, unless they lie next to a batch that Lockstep wrote, as the gaps of lockstep leave do. With
// topics.adopt: ask, a new cluster does not wait for the topic list of a founder that has never been up.
//
// # Adopting from an earlier cluster
//
// If the chosen broker has a standalone.State for the topic, the topic id and the configs come from there, and the leader epochs and
// producer ids continue above those of the earlier cluster. Its transactions are ended by the decisions that all brokers have stored,
// and the newest stored offsets replace those of the chosen broker. Package readopt adopts a topic of the running cluster
// again.
//
// # Comparing adopted records
//
// Brokers compare adopted records as if Lockstep had written them (partlog.AsCommitted). New replicas are written in that form, and
// the source broker's bytes stay unchanged. If a topic has had transactions, its hash begins at the adopted log end, and lockstep
// verify compares the older records one by one.
//
// The catalog identifies each replica by the broker's topic id. If a broker has no topic ids, the node and the log end offsets
// identify its replica. Such a replica is set aside, not discarded, if it has grown since the command was run. On a broker that
// received a copy, a last batch from another producer means that the broker's old topic is back. That topic is set aside too, until
// it is rebuilt by force or deleted.
//
// # Reading ahead
//
// lockstep doctor scans the topics while the broker serves clients, and the node continues that scan. Hashes depend on the
// catalog's topic id, and no catalog exists yet. The doctor therefore numbers the topics, and the node requests those ids, which
// only a new cluster grants. Under another id, the topic is read from its start.
//
// To recognize the log later, the scan notes batches by offset, checksum and leader epoch, more densely towards the end. The node
// continues at the newest noted batch that the broker still has. If compaction has removed that batch, the next one serves,
// provided that its leader epoch is from before the restart: a truncation would have removed it too. A log that is smaller on disk
// than its batches was compacted for a while, and is read again, although simultaneous retention can hide this. If retention has
// moved the log start, the hash still begins at the old one.
//
// The scan saves each producer's last five batches, and the node compares them with the broker's producer state. Transactions,
// offsets and configs are read only during the migration. A batch that the disk damages after the scan is adopted, and is found by
// the background verification or by the first copy.
//
// If the doctor cannot save its scan, that is a warning, and an error above 2 GiB of records. The node deletes the file after
// the migration.
//
// # Packages that the node and the commands share
//
// Package brokersettings knows what a migration does to each setting of the broker, and package ignored finds the configs that a
// cluster will not obey. Package protections follows a broker's protections after the migration.
// Package leaving records how far a node has come in leaving its cluster.
//
// This folder may import broker, cluster, configs, fsm, kafkaconfig, kafkawire, proxy, raft, replica, security, sys, transport.
package adopt

// Rules on imports, which treetest checks:
//   - internal/adopt/*.go outside tests must not import lockstep/internal/cluster/controller: the controller opens adopted topics
//     by itself.
//   - internal/adopt/brokersettings outside tests must not import lockstep, os except lockstep/configs,
//     lockstep/internal/kafkaconfig, lockstep/internal/sys/shell: brokersettings judges a map, wherever it came from.
