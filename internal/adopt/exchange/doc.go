// Package exchange implements lockstep exchange, which replaces a running node's broker by an empty one. Replication fills the
// new broker anyway; this package only checks when the old one may be stopped, and when the new one has caught up.
//
// Begin waits while another member is down or unhealthy, while a node joins or leaves, and until every other broker has scrubbed
// its replicas and has all records at both ends of each log. Finish recognizes the old broker by its topic ids, or else by its
// cluster id and APIs, which exchange.json keeps across restarts of the node.
//
// The old broker may come back in a later exchange. The node then reads each of its partitions once, keeps those that match the
// committed log, and copies only the newer records. What changed in the meantime is handled as follows:
//
//   - ACLs and users are updated before the broker serves a client, and quotas once it is up. Kafka before 2.6 keeps its old
//     quotas.
//   - A topic is rebuilt if the other brokers have removed a tombstone, or a part of a log with transactions, that the old broker
//     never got.
//   - A topic that was deleted and created again is rebuilt. Without topic ids (before Kafka 2.8), that needs lockstep rebuild
//     --force.
package exchange
