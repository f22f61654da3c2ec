// Package transport implements the TCP port over which nodes talk to each other, with optional mutual TLS. The port carries the
// Raft streams of all Raft groups, and calls: request-response pairs, of which many may be in flight.
//
// This package is not a public API. Only Lockstep uses it, and any release may change it.
//
// # Handshake
//
// hashicorp/raft checks neither the membership nor the identity of a peer. A node that has lost its disk would vote with an empty
// log, and could help to elect a leader without the acknowledged entries. The invariant of this package is therefore that Raft
// never reads a byte from a peer that has not passed the handshake.
//
// In the handshake each side sends its cluster id, its node id, its number of Raft groups and its incarnation, which is the random
// id of its data directory. Each side checks the peer's values, and asks its Gate whether to admit the peer. The handshake also
// carries each node's heartbeat timeout and read lease, so these values never outlive the process that sent them.
//
// # Raft streams
//
// After the handshake, a Raft connection carries the messages of hashicorp/raft unchanged. Package internal/raft/filter corrects
// them where necessary.
//
// A Raft request times out for lack of progress, not after a fixed time, so that large entries can cross slow links. It fails after
// 10 s in which neither 512 KiB were written nor the receiver reported arriving bytes. The same applies to snapshots. After a
// snapshot's last byte, the receiver has another 10 s for each 4 MiB. A receiver gives up on a sender that sends nothing for 10 s.
//
// # Calls
//
// Each pair of nodes has at most one call connection in each direction. A message has at most 32 MiB and travels in parts of 64
// KiB. With WithIdleTimeout, each part restarts the timeout.
//
// The error of a Call tells the caller whether the handler ran. After ErrNotSent it did not run, after a *RemoteError it ran, and
// after ErrOutcomeUnknown it may have run.
package transport

// Rules on imports, which treetest checks:
//   - transport must not import lockstep/kafkawire, lockstep/fsm: transport carries bytes and does not look into them.
//   - transport must not import lockstep/proxy: transport serves peers, not clients.
