// Package saved preserves the records that only the local broker has, before a rebuild deletes its topic. Most such records come
// from applications that wrote directly to the broker while its node was stopped. A Search finds them, the Store keeps them in
// data_dir, and an operator produces them through the cluster or discards them.
//
// The invariant is that a record which no other broker has is deleted only by retention or on a command. The topic is therefore
// deleted only after it rejects further writes, has been read to its end, and the saved files are synced.
//
// # What a search saves
//
// A search reads each quarantined partition in full, and also partitions that only the broker's topic has. It reads other
// partitions from the end of what the node serves, or from the first last value of a key that the peer is missing. It has no time
// limit. After an error it resumes, but it rereads a partition whose last batch read is gone or whose loss was accepted
// meanwhile. After a restart of the node it starts again.
//
//   - A batch that no node wrote is saved, with the marker that ends its transaction. In the very topic that the cluster adopted,
//     the batches below the adopted end count as written by a node.
//   - A batch that a node wrote is not saved if the peer has its records, or if it lies below the peer's log start offset. The
//     comparison allows for foreign and repeated batches, which shift later offsets.
//   - Of a batch in a gap of the peer's compacted log, only the last records of their keys are saved. Where the local log is
//     damaged, all records in the peer's gaps are saved.
//   - A batch is saved if it lies in a lost range, beyond the peer's log end offset, or where the peer has other records.
//   - A batch that is unreadable or has a wrong checksum is not saved. If its partition also has records to save, or is longer
//     than the committed log, the rebuild waits for an operator.
//
// # Records from a Raft log
//
// Before an operator accepts a loss, package logrescue puts into the Store whatever the longest Raft log or spool still has of
// the lost offsets. When the broker serves the partition again, the node drops each saved batch that has the same offset and
// bytes on the broker, or among its other saved records.
//
// Entries after the checkpoint are replayed exactly. The offsets of older entries are inferred (fsm.Lookback), so no replica is
// ever filled from them, and the inference can be wrong in three ways:
//
//   - If the entries have a truncation or forgotten batches, or a producer does not end as in the checkpoint, all their batches
//     below the end of the loss are saved, including duplicates and rejected ones. The command warns about this.
//   - If they end a transaction whose records were trimmed, earlier offsets are too high by one, and a batch next to the loss may
//     be saved too.
//   - If they retry a batch that was trimmed, the retry may be taken for a new batch. Earlier offsets are then too low by its
//     record count. If the loss begins in those earlier entries, that many of its first records are not saved.
package saved
