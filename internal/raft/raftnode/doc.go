// Package raftnode runs a node's Raft groups on hashicorp/raft. It owns their stores and state machines, bootstraps or joins the
// cluster, and manages leadership. Group 0 also holds the catalog, which is the cluster's metadata.
//
// The package maintains these invariants:
//
//   - A node votes only with the log and the identity with which it has acknowledged entries.
//   - A node acts as leader only after it has applied every entry of earlier terms.
//   - A leader serves a read only under a read lease, or after a majority has confirmed its leadership.
//   - Trimming the log never removes an entry that the node's broker still depends on.
//   - After a failed write, nothing more is written, and the node stops.
//
// # Identity and bootstrap
//
// Each data directory has a random id, its incarnation, in identity.json. Peers compare incarnations on every Raft connection, so a
// node that has lost its disk neither votes nor counts. The file also keeps the newest known incarnations and addresses of the
// members, because the catalog cannot be read before the nodes have met. The file decides until the replayed catalog is as new. The
// Raft server id of a node that joins later contains its incarnation. Otherwise a replacement could read in the old log that it is
// the only voter, and elect itself.
//
// A node without state asks its peers. It bootstraps a cluster only if enough of them respond, none has state, and no broker shows
// signs of an earlier cluster. A peer that has rejected the handshake, or has responded as a member, blocks the bootstrap until it
// reports that it has no state. All bootstrapping nodes write the same first configuration, also one that is admitted by another,
// so that each can start an election. If a peer is already a member, the node waits until the catalog's leader adds it. The member
// that admits it names the addresses of all members, because the node's raft.peers may not include the leader.
//
// A returning node may not know the members that joined in its absence. While it knows no leader, it accepts an unknown peer that
// has a newer catalog and knows the node's incarnation (introduced.go).
//
// Two clusters may have the same cluster.id and certificates. To detect this split brain, members compare the random seeds of their
// catalogs every 2 s. A member of another cluster is never admitted.
//
// # Snapshots and trimming
//
// A snapshot contains no records. It holds the current state machine and a checkpoint: an older state, up to which the local broker
// has flushed every record. The log is kept from the checkpoint on, so that it can be replayed to the broker after a crash. The
// package takes snapshots itself, because the library's trigger counts only entries.
//
// The log is also trimmed by age, because it contains records that may have been deleted since. An entry's age counts from the
// leader's append time, which is stored in the entry, so restarts do not affect it. Before a leader adds a server, it takes a
// snapshot and trims the first entry, so that the new server gets the snapshot instead of old records.
//
// The newest entry is never trimmed, so in an idle log the leader appends harmless entries after the last records. raft-wal
// deletes only whole segments, so a segment is sealed after 6 hours, at the default raft.log_max_age. BoltDB leaves deleted data
// in free pages, which the node overwrites every hour.
//
// A witness is a voter without a broker. With a witness, the log is kept for all brokers; see package floor. The role is fixed for
// an incarnation, and a start in the other role is refused. A witness that bootstraps the cluster votes immediately, but registers
// in the catalog only at feature level 8. A witness whose data directory was copied or moved does not vote, because no broker can
// show whether its log is outdated.
//
// # Failover
//
// When a leader's process exits, its connections close and its port refuses new ones. If a majority has seen that and the read
// lease has expired, the follower with the newest log starts an election without waiting for the heartbeat timeout.
//
// Heartbeats continue while Raft's main loop hangs, and while only small packets pass the network. The node therefore sends the
// loop an empty request four times a second, and watches its indexes. A leader steps down if the loop has not moved for 1 s, or if
// no entry has committed for 1.25 s. It does so only if two polls in a row show that a majority without it responds to heartbeats,
// is four times as fast, and is not busy with entries. If a follower does not answer the poll, the loop must
// stall for 5 s. The former leader has the longest log, so it requests no pre-votes until the others have had their turn.
//
// A node reports a group as stalled after 3 s without progress, or after four of its usual fsyncs. Status then no longer counts the
// node as a voter. A follower that is receiving a snapshot is not stalled.
//
// The election timeout grows with the time of this node's fsyncs and of its voters' responses, so that elections also finish on
// slow disks. Leadership transfers are implemented here, because the library's transfer can block a group forever.
//
// # Workarounds for the libraries
//
// Check these when you upgrade a library. Package filter has the workarounds for Raft's messages, and package walstore lists those
// for raft-wal.
//
//   - hashicorp/raft 1.7.3 limits a request by entries, not by bytes (TestSmallEntriesCatchUpInFewRequests). Package pipeline
//     resizes requests, and package proposer surrounds very large entries with empty ones.
//   - Its pipeline may block the sender after failed responses (TestRefusalEndsThePipeline). Package pipeline closes itself.
//   - It panics if a vote cannot be written or an entry cannot be read (TestLeaderWithBrokenDiskStepsDown). The node shuts down
//     cleanly instead.
//   - It gives two snapshots in one millisecond the same name (TestTwoSnapshotsOfOneIndex). Package snapstore creates one at a
//     time.
//   - It writes the term and the vote separately, and leaves futures incomplete at shutdown. See packages ballot and futures.
//   - Neither log store detects a flipped bit (TestDamagedLog). Every entry gets a checksum.
//   - Both log stores read only whole entries (TestReadPart). The node locates a single batch in their encoding.
//   - bbolt 1.5.1 has no checksums for data, and undoes the last transaction if a meta page is damaged (TestChangedBits). Package
//     boltfile checks the file first.
package raftnode
