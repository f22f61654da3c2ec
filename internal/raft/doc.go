// Package raft is the parent of the packages that run hashicorp/raft. A node runs several independent Raft groups. Each group
// replicates some of the partitions, and group 0 also replicates the cluster's metadata, called the catalog.
//
// A command takes this path:
//
//  1. Package proposer batches commands into log entries, and reports the result of each command.
//  2. Package raftnode owns the Raft instances: their elections, membership, snapshots and state machines.
//  3. Package filter corrects the messages that the library sends and receives, and sends entries to the followers.
//  4. Package walstore or boltlog writes the log to disk.
//
// Package futures waits for the library's results, and package digests hashes the state machines so that nodes can compare them.
//
// The library is used without modifications. None of these packages talks to a Kafka client or a broker, and applying an entry
// never waits for a broker.
//
// This folder may import fsm, kafkawire, sys, transport.
package raft

// Rules on imports, which treetest checks:
//   - internal/raft/raftnode must not import lockstep/proxy: raftnode runs Raft groups and knows no clients.
//   - internal/raft/proposer must not import lockstep/internal/raft/raftnode: proposer reaches its Raft group through its Config.
//   - internal/raft/proposer must not import lockstep/proxy: proposer answers through a Sink and knows no clients.
