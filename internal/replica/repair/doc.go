// Package repair copies missing batches from other nodes' brokers, and verifies the local broker's logs.
//
// Fetcher copies the batches that the Raft log no longer holds, and serves other nodes' copies. Scrubber reads the local logs in
// the background. When either finds that the local replica is wrong, it returns a QuarantineError. Package apply then stops
// serving the replica until it is rebuilt, which means deleted on this broker and copied again.
//
// # Invariants
//
//   - A copied record keeps its offset. Produce cannot skip offsets, so a copy writes fillers, placeholder records that clients
//     never see, wherever the source has no record.
//   - A copied batch has a valid checksum, follows the previous batch, and carries Lockstep's producer id. Unless the log is
//     compacted, the batches lead to the running hashes that the state machine has recorded.
//   - A node supplies only replicas that it serves, except after an operator has accepted a loss.
//   - A copy never shows an aborted record to read_committed consumers, and never leaves a finished transaction open.
//
// # Concurrency of copies
//
// Copies have an eighth of limits.memory_budget. One partition is copied for each 6 MiB of that, between 4 and 32 at a time (21
// by default). Partitions above 32 MiB get only three quarters of these slots, so that small ones do not wait for them.
//
// A copy requests the next response while it writes the previous one. If it still has to wait, it doubles the request, up to 8
// MiB and its share of the memory. It halves the request if a response takes a second. A response has at least one whole batch,
// so only four partitions at a time may wait for their first batches or copy batches above 2 MiB. Such batches are not read
// ahead.
//
// A broker works on one request of a connection at a time. The source node therefore reads its broker over four connections, and
// the destination writes over four that are reserved for copies. Fillers and large batches are spread over those. Small batches
// share one, so that a request carries a batch of each partition. Transactional batches and markers stay on the connection of
// package apply. Fillers are fastest in batches of 100,000 to 300,000 records. They get batches of their own, because Fetch would
// otherwise have to unpack every batch to hide them.
//
// The remaining time is the remaining work, in the units of throttle.Cost, divided by the work of the last 10 s. The peer reports
// the size of a compacted log. Other offsets are assumed to cost as much as those already read of the partition. For a partition
// that has not started, its committed size counts, or else the average of the others. The time is unknown if none of this is
// available, or if nothing was written for 10 s. Spooled batches count unless recovery.copy_bytes_per_second is set. Future
// writes of producers and the Raft entries after the copy do not count.
//
// # Logs with transactions
//
// A log with transactions is replayed: batches are copied unchanged, and markers are written again. A replay never passes a gap
// or a batch that the log cleaner has changed, because a marker might be missing. Only the flat part, with which a copy may
// begin, has gaps. In the flat part, committed records become plain records and everything else becomes fillers (flat.go). The
// transactions that the replay leaves open must be open in the state machine.
//
// An existing replica may pass a gap only if it already has all markers, and a batch after them. Otherwise it is quarantined as
// outdated, unless some peer has no gap.
//
// # Copies into segment files
//
// A copy into segment files (package loading) writes nothing for offsets below the log start offset, or for gaps and fillers in a
// compacted log. A batch that the cleaner has thinned out stays one batch with gaps. Fillers are still written for lost ranges,
// and for the markers and aborted records of an adopted log that is not compacted, because the scrub takes a gap in such a log
// for damage. A gap at the end of the copy gets a filler of one offset, from which the broker learns the producer's sequence.
//
// Only an empty topic can be loaded, so a replica that is far behind may be rebuilt instead of getting fillers (farbehind.go).
// This requires recovery.rebuild: auto, and a peer that reports the topic's size. With only two brokers, or while most other
// brokers are missing the partition, the fillers must take more than an hour. If the load fails too, the next such rebuild waits
// a minute, and each further one twice as long.
//
// # The scrub
//
// The scrub compares the local log with the state machine's hashes, from the committed log start offset to the log end offset at
// the start of the pass. If retention overtakes it, it continues at the new log start offset. Partitions that are due take turns
// of 1 MiB, and every other turn goes to the partition with the oldest pass. Remaining time goes to new batches. Positions are
// saved in scrub.json once a minute and at shutdown. A missing or damaged scrub.json is ignored.
//
// A node that wants to delete its replica asks its peers for a recent pass (proof.go). A pass counts if it began at most a minute
// before the wait. A pass that has read more than 30 s of scrubbing may have begun up to six hours or two intervals earlier. No
// pass counts if it began before the partition's last connection, truncation or finding. An attempt ends if a peer reads nothing
// for a minute, or neither responds nor reads for five, and the next attempt continues the same wait. Records that were written
// meanwhile are scrubbed in a second round.
//
// # Compacted logs
//
// No hash covers a compacted log, so replicas are compared by the last committed value of each key. trust.go defines the
// weight of a replica, and keyvote.go the vote. A copy that has passed a gap is compared first with a peer that was not its
// source, and with the others only if that peer differs. An unserved copy is also quarantined if it has a value that a peer is
// missing and agrees with no peer, because that key may have been deleted. A replica that loses a vote is outdated if it had no
// weight, and divergent otherwise.
//
// Background comparisons start within 10 s after a restart or a copy, and take one partition at a time, known differences first.
// The replica is served meanwhile. Four other comparisons may run at once. A comparison reads each log once, and reads again only
// if a key seems to differ. Only then does it wait for an open transaction or a lagging broker. What a broker keeps of a Raft
// group that has moved to other nodes is not compared.
//
// A comparison's temporary file has no name, so du does not show it. It may take half of the space above disk.reserve. Beyond
// that limit, identical logs are still found equal, and any other comparison ends without a verdict. A copy then stays unserved,
// and a served replica stays served. The next attempt follows after ten minutes, or when the disk has more room.
//
// A difference that the vote cannot decide is a conflict, and is stored (keyconflict.go). It ends when the peer agrees or is no
// longer a replica, when a later vote decides it, or when the local replica is empty. During a conflict, a replica that is
// missing a value does not count as complete, and nothing deletes or replaces a replica automatically.
//
// Before a replica is deleted, onlyhere.go finds the last values that the peer is missing, and the tombstones of values that the
// peer still has. The peer's gaps count as deletions only if the peer is confirmed and neither side has a conflict. In addition,
// the local replica must be confirmed too, or be merely outdated, with files that never returned and no key of which the peer has
// an older value.
//
// # Accepted losses
//
// While no peer has a complete replica, salvage.go finds out how much of the local one is intact. After an operator has accepted
// the loss, a replica that waits for a copy writes fillers for the lost offsets, and continues from the Raft log. A replica that
// is quarantined or has transactions instead supplies its intact part to peers, followed by a gap. Before it does so, the
// partition forgets the producers' lost batches, so that a retry is appended and not mistaken for a duplicate.
//
// The acceptance ends when any broker serves the partition. It may have to be repeated if a transaction marker is appended before
// then. If all brokers have quarantined the partition, the operator accepts the loss on the best one, and moves the data of
// another aside.
//
// Other topics need not wait for the operator's decision. If a quarantined replica is missing no acknowledged record, lockstep
// members excuse and lockstep members replace succeed without an accepted loss. The replica's node knows this if it has led the
// partition's Raft group since before the damage.
//
// The catalog keeps the lost ranges until the topic is deleted, and a copy leaves out records in them. Unless the topic is
// compacted, any other gap is damage: a copy rejects such a peer, and the scrub reports the gap. In a flat part, only lockstep
// verify can find such a gap. Below feature level 10 the catalog keeps no ranges, and the topic counts as compacted (gaps.go).
package repair
