// Package clientview builds the view of the cluster from which clients get their Metadata, out of the catalog and the nodes'
// announcements. A new view builds only the topics that have changed, and shares all others with the view before it.
//
// # Leaders
//
// The view names a leader only if that node's announcement is valid and Raft agrees. During a leadership transfer, Metadata waits up
// to 0.5 s for the successor. Leader epochs follow the announced terms.
//
// A partition has a leader only while that node serves it. A new partition is an exception: the view names its leader while the
// broker is still creating it. The leader proposes nothing for the partition until then, so a topic that the broker rejects can be
// deleted without loss.
//
// # Failures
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
// The witness appears in no replica list, and the view names no leader for a group that it leads. It counts for min.insync.replicas
// only while the Raft logs keep the partition's records for a second broker.
package clientview
