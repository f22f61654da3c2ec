// Package monitor tracks which nodes are up and which partitions they serve, and builds the view of the cluster from which clients
// get their Metadata.
//
// # Announcements
//
// Raft knows which node leads a group, but not whether that node's broker can serve. Each node therefore sends every peer an
// announcement four times a second and at every change. It says whether the node's broker is up, which groups and partitions the
// node serves, and how far it has applied each log. An announcement is not replicated, and expires after 1.5 s. When many
// partitions change, they share announcements, and a new view builds only the topics that have changed.
//
// A leader announces a group once it has applied every entry of earlier terms. It announces a partition once its broker has
// everything that was committed before its term. The view names a leader only if that node's announcement is valid and Raft agrees.
// During a leadership transfer, Metadata waits up to 0.5 s for the successor. Leader epochs follow the announced terms.
//
// A new partition is an exception: the view names its leader while the broker is still creating it. The leader proposes nothing for
// the partition until then, so a topic that the broker rejects can be deleted without loss.
//
// # Complete replicas
//
// Each node announces every partition that it does not know to be complete on its broker. It measures against what the leader had
// applied 3 s ago, so entries that have not arrived count as missing too. After a start or a period without a leader, all entries
// are due immediately. So are adopted and restored records, which are in no Raft log.
//
// # Failures
//
// A node that misses a peer's announcements asks the others to relay them. Relayed announcements affect only the view and the
// choice of a better connected leader.
//
// A node that cannot reach a majority does not know who has failed, and clients forget every broker that Metadata omits. Such a
// node therefore lists the other members and the last known leaders. Its status shows only what it hears itself.
//
// A machine that loses power closes no connections, so its clients do not notice. The view counts such a failure when a node's
// announcements have ended, the node neither announced a shutdown nor refuses connections, and every Raft group has another leader.
// The proxy then prompts its clients to refresh their metadata.
//
// # The witness
//
// A witness is a voter without a broker. Majorities count voters (CanVote), and replicas count brokers (HasBroker). The witness
// appears in no replica list, and the view names no leader for a group that it leads. It counts for min.insync.replicas only while
// the Raft logs keep the partition's records for a second broker.
package monitor
