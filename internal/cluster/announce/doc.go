// Package announce defines the announcement, the message in which a node tells all others about itself, and says what follows from a
// set of announcements. It has no state, and sends nothing: package monitor exchanges the messages.
//
// Raft knows which node leads a group, but not whether that node's broker can serve. An announcement therefore says whether the
// node's broker is up, how far the node has applied each log, and what its broker has of each partition (package replicastate). It is
// not replicated, and expires after 1.5 s.
//
// A leader announces a group once it has applied every entry of earlier terms. It announces a partition as served once its broker has
// everything that was committed before its term.
//
// A witness is a voter without a broker. Majorities count voters (CanVote), and replicas count brokers (HasBroker).
package announce
