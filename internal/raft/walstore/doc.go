// Package walstore is a Raft log in the file format of hashicorp/raft-wal, written with direct I/O.
//
// raft-wal decides when a segment begins and ends. This package writes and reads the segment files and their list. Builds that use
// raft-wal's own implementation can read and continue the same files.
//
// # Writes
//
// A batch of entries is built in an aligned buffer, and written with O_DIRECT, up to 2 MiB at a time. One fdatasync follows. If the
// file system refuses O_DIRECT, or the system is not Linux, the same blocks go through the page cache, and the node logs that once
// for each Raft group. A log has a buffer of 16 KiB, and keeps one of 2 MiB until it has had no large batch for 2 to 4 s.
//
// The invariant is that a crash can damage only the last batch, which was never acknowledged:
//
//   - A new segment's file and directory are synced, and the list records that, before the segment gets an entry.
//   - Each batch rewrites the last block with the same bytes, followed by the new frames and then zeros. A torn write therefore
//     changes no acknowledged byte.
//   - A torn batch can be incomplete only by sectors of zeros. Its commit frame counts the sectors that are meant to be zero.
//   - The remains of a torn batch are overwritten with zeros before the next batch is written.
//
// The first write to a block also commits the file system's journal. After 32 consecutive batches of up to 4 KiB, the log therefore
// writes 128 KiB of zeros ahead.
//
// # Reads
//
// The newest entries come from package logcache: 32 MiB for each Raft group, or 2 MiB on a witness. Older entries are read through
// the page cache, and small entries share the last 16 blocks that were read. A block that may still be written is never served from
// those blocks.
//
// # Workarounds for raft-wal 0.4.2
//
// Check these when you upgrade the library. The tests are in this package or in package raftnode.
//
//   - After a kill while a segment is being sealed, the log accepts no entries (TestKillWhileASegmentIsSealed). The node completes
//     the step at startup.
//   - The library does not sync what a killed process had written (TestPowerCutAfterAKill). The node syncs it at startup.
//   - A full disk is reported as "segment is sealed" (TestNextSegmentCannotBegin). The node reports the cause.
//   - The library waits forever for a locked file (TestLogOpenInAnotherProcess). Startup fails after a second.
//   - It leaves a torn batch in the file, which hides lost sectors of the next batch (TestTornBatchIsCleared). The node overwrites
//     it.
//   - It takes a missing or empty newest segment for a crash, and deletes all segments if their list is missing
//     (TestEachFileDamaged). The node refuses to start.
//
// # Rejected optimizations
//
//   - Writing whole segments of zeros ahead shortens fsyncs, but throughput stays the same and twice as many bytes are written.
//   - Raw system calls and io_submit, for the log and for sockets, save up to a sixth of the CPU time for single records. They
//     improve latency and throughput by less than 10 %.
//   - Containers forbid io_uring by default.
package walstore
