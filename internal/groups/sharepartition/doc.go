// Package sharepartition delivers the records of share groups, on the leader of their partition.
//
// The partition's Raft group stores which records are finished, and how often the others were delivered (fsm/sharestate). Locks,
// sessions and read-ahead batches are in memory, and end with the leadership. A delivery therefore commits nothing, and a new
// leader immediately delivers whatever is not finished.
//
// An acknowledgement is one command, and so is the release of an expired lock. Until the command is committed, its records are
// neither acquired nor available. The command names its term, so a decision of an earlier term has no effect. After an unknown
// outcome, the leader drops the share-partition from memory, and loads it again after an OpenSharePartition, which serves as a
// barrier.
//
// Offsets without a record to deliver are archived: transaction markers, fillers, offset gaps, and aborted batches under
// read_committed. A damaged broker must not make the group skip records. A gap therefore counts only below an intact batch, in a
// topic that may be compacted, and if the replica was ready throughout the read. Otherwise only the committed log start offset
// advances a share-partition.
//
// Batches are cut to the acquired records, and sent uncompressed. A merged batch may have thousands of records, and a slow consumer
// that got them all would lose their locks again and again until they were dropped. A batch above 1 MiB uncompressed is sent whole,
// but only the acquired records are locked.
//
// A node writes the dead letters of at most eight share-partitions at a time. The backup reads start offsets before log ends, so a
// restore point contains the dead letters of all records below its start offsets.
package sharepartition
