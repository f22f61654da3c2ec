// Package monitor exchanges announcements (package announce) with the other nodes. It builds this node's own, keeps the newest of each
// peer, and answers the local components' questions about the peers. Package clientview turns the announcements into Metadata.
//
// A node announces itself four times a second, and at every change. When many partitions change, they share announcements
// (exchange.go). A node that misses a peer's announcements asks the others to relay them. Relayed announcements affect only what
// clients see, and the choice of a better connected leader.
//
// # Replicas
//
// table.go builds the node's table of replica states, and peerreplicas.go reads those of the peers. A replica is measured against what
// the leader had applied 3 s ago, so entries that have not arrived count as missing too (due.go). After a start or a period without a
// leader, all entries are due immediately. So are adopted and restored records, which are in no Raft log.
package monitor
