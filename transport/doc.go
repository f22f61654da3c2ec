// Package transport is the internode TCP port of a node. Under optional mutual TLS it carries
// the streams of all Raft groups, and calls: requests with responses, many at once.
//
// A connection begins with a handshake (hello.go). Each side sends its cluster, node, incarnation and number of Raft groups,
// and checks the peer's, also with its Gate. hashicorp/raft checks neither membership nor identity, and votes with an empty
// log, so it must not read a single byte from a rejected peer or from a node that lost its disk.
//
// After the handshake a Raft connection carries the messages of hashicorp/raft (raft.go), and a
// call connection carries frames (frame.go). Each pair of nodes has at most one call connection
// per direction. This package does not change Raft's messages: the rules for them are in internal/raft/filter.
//
// The error of a Call says what happened: ErrNotSent means not executed, *RemoteError means
// executed, ErrOutcomeUnknown means either.
package transport
