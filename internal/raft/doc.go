// Package raft holds what runs hashicorp/raft. raftnode has the Raft groups with their elections, membership and
// snapshots, proposer batches commands into log entries, and walstore or boltlog is the log on disk. filter corrects
// the messages that Raft sends and receives, and futures waits for its responses.
// digests hashes the state machines. None of them knows a client or a broker.
//
// This folder may import fsm, kafkawire, sys, transport.
package raft
