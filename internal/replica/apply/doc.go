// Package apply writes the committed batches of all Raft groups to the local Kafka broker: in order, exactly once, and at the
// offsets that the state machine assigned.
//
// # Feeders and lanes
//
// Each Raft group has a feeder, which replays the committed Raft log into a second instance of the state machine. The instance
// that Raft applies to never waits for the broker. The feeder starts from a saved state, the checkpoint, so normal operation, a
// slow broker and a restart all use the same code.
//
// The feeder passes batches and transaction markers to lanes. A lane is the worker that applies one partition. It pipelines
// Produce requests as an idempotent producer, whose id, epoch and sequence come from the state machine (package partlog). The
// broker therefore rejects gaps and recognises duplicates.
//
// # Where to start
//
// worker.go runs a lane through its phases: attach.go, fill.go, follow.go and recover.go. They get their batches from cursor.go, and
// send them through connection.go and pipe.go. feeder.go reads the Raft log, and checkpointer.go decides how much of it may be trimmed.
//
// A lane's mu guards laneState. Each method that takes it handles one event, and all other code reads a copy from lane.view. Code
// that asks about all lanes visits only those that are not settled (exceptions.go), and status.go reports on them.
// The feeder's lock is always taken before a lane's lock, and the callbacks of waiters run with no lock held.
//
// # Invariants
//
//   - On every connection, a lane compares the broker's log end offset and last batch with the committed log before it appends.
//     It checks the base offset in every response.
//   - A partition is served only while its lane is Ready. A replica that differs from the committed log is quarantined:
//     it is not served until its topic has been deleted on this broker and copied again, which is called a rebuild (package
//     rebuild).
//   - The checkpoint passes a batch only when the batch is on disk, on the broker or in package spool. The Raft log is never
//     trimmed beyond the checkpoint. The exceptions are a leader's snapshot, and a full Raft log whose entries a majority of the
//     other brokers has on disk. The lane then copies the missing batches from a peer (package repair).
//   - The promised offset passes only certain batches that directly follow the broker's log, and no lane votes to truncate one of
//     them (promise.go). Consumers may read up to that offset from the lane's tail (tail.go). Only the phase follow raises the
//     offset or has a tail.
//   - A partition that cannot be written never blocks the other partitions of its Raft group.
//
// # Memory and catching up
//
// While a lane keeps up, its batches are slices of their Raft entries, and each whole entry counts against the group's memory
// limit. A lane copies its batches instead once it holds ten, or once the group has used half of its memory. Of the broker's last
// batch a lane keeps only the header, unless that batch is a marker or a filler (a batch that only uses up offsets).
//
// A lane stops following the feeder when it holds 4 MiB. While the group is over its limit, a lane stops at 256 KiB, or at once
// if its partition is offline. At twice the limit, each lane keeps only an even share. A lane that has stopped later reads its
// own batches from the Raft log, through package catchup.
//
// Beyond the group's limit, lanes that are catching up take turns with 16 MiB, or with four batches if those are larger. If a
// running broker does not accept a lane's batch within a second, the lane loses its turn and keeps only that batch.
//
// # Lingering
//
// A broker's cost is mostly per request, so a lane delays batches that nobody waits for and sends them with the next request.
// Their order and bytes do not change. Delayed batches are sent at once in these cases:
//
//   - 50 ms have passed since the last request, or 32 batches or 512 KiB are waiting.
//   - The node leads the Raft group and has not promised them, knows no leader, or is stopping.
//   - The lane holds four batches, is catching up or copying, or could not pipeline its next batch.
//   - A client request, a peer, a flush or a new log start offset waits for them.
//   - A consumer has read the partition from this follower in the last 5 minutes, or waits for it at this leader's broker.
//   - The group has applied 32 more entries. Other nodes would otherwise mistake the delay for lag.
//
// # Transactions
//
// A lane has only one producer's batches in flight: plain batches, or those of one transaction. If the broker rejected a batch,
// it would otherwise append another producer's batch at that offset. A marker is sent alone, and markers.go explains how it is
// written exactly once. An error for a marker never leads to a truncation. The partition is quarantined after seven attempts
// without a response, or after ten fencing errors for a marker that is not in the log.
//
// On connecting, the broker's last stable offset must equal the state machine's at the broker's log end offset. It may be higher
// only if the broker never saw the open transaction, because that began below the log start offset or in a part that was copied
// without transactions. A broker that has failed the transaction self-test gets nothing of a partition that has had a
// transaction. Its lane stays Connecting, so the node transfers its leadership. A broker that has not been tested yet is
// trusted.
//
// # Unusual logs on the broker
//
//   - After DeleteRecords and a power cut, a log can be empty and start inside a batch. The lane appends the rest of that batch
//     as a batch of its own.
//   - A log may start above the committed log start offset. Package retention commits the new start if the records may be
//     deleted. Otherwise the partition is quarantined.
//   - Kafka forgets a new log start offset if it is killed within a minute. A lane that connects therefore reads the fillers at
//     the start of the log, up to the first record, and deletes them again.
//   - A lane deletes records only from a log that it has compared. A log that another program has continued is quarantined first.
//   - Earlier files of the broker may return (returned.go). They are brought up to date, and then compared in full before they
//     are served. Records of another program quarantine the partition as foreign-write. Files of a topic that has since been
//     deleted and created again are quarantined and rebuilt.
//   - Returned files may have the same topic id as the files that they replace, or no id. They are compared in full only if the
//     node was still waiting to copy their records, or if they are the first log after a quarantined one vanished. Otherwise they
//     are served if the log end matches, and the background scrub reads the rest.
//
// # Refused batches
//
// If the broker permanently rejects a committed batch, the lane keeps the batch and retries. The replica is quarantined if
// another broker has the batch. If no broker has it, the leader truncates the partition after a vote (batchstatus.go), unless
// the batch is certain. The producer gets the brokers' error, with INVALID_RECORD in place of CORRUPT_MESSAGE, which clients would retry.
// UNKNOWN_SERVER_ERROR counts as a refusal after ten times in a row, but never quarantines a replica, because it gives no reason.
// The errors of Kafka's transaction verification are not refusals: the lane reports them and retries.
//
// A node may report that its broker never got a batch only if none of its processes ever served the batch. It knows this in three
// cases: a leader's snapshot replaced the entry and the batch was not copied since; the broker refused the batch before such a
// snapshot; or the replica was quarantined before the batch was committed.
//
// A crash during a truncation is harmless. An unrecorded refusal happens again, and an unrecorded truncation is read again from
// the Raft log. A node that was down during the truncation does not append the batch until it has caught up with a leader. If a
// truncation removes a marker, the transaction is ended again with the same outcome.
//
// # Clusters with a witness
//
// With two brokers and a witness (a voter without a broker), the checkpoint may pass batches that the broker is missing only if
// the node is excused, which means that the Raft logs no longer wait for it. A replaced state machine is the other exception: its
// checkpoint moves to the new state, and the missing records are on one broker until they are copied. A full Raft log blocks
// producers, and in Raft group 0 also the requests of consumer groups and transactions. A witness that is new or far behind
// starts from a snapshot, and copies nothing.
package apply
