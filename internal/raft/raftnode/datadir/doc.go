// Package datadir detects that files which a running node needs for its next start were deleted, moved or replaced.
//
// Writes to a deleted file still succeed, so the node would acknowledge entries that no restart could find. This package keeps a
// descriptor of each such file, and compares it with the file's path every second. The stores register a file when they create it
// and unregister it before they delete it, so trimming the log raises no alarm. The cost depends on the number of log segments, 128
// at the default raft.log_limit_bytes, and not on the size of the topics.
//
// While a file is not at its path, every Raft write waits as it would on a stalled disk, so the node acknowledges nothing and casts
// no vote. The node does not exit, because its descriptors may be the last copy of what it has acknowledged. What happens next
// depends on the file:
//
//   - If the file was renamed or hidden, the node waits for it to return. A copy would leave the original behind, as an outdated
//     data directory that looks current.
//   - If the file was deleted, the node writes it again from the descriptor, and once more at shutdown if it has changed.
//     identity.json is written last, and records the new inode. The result is what a crash would have left, so a restart loses
//     nothing.
//   - If the file became shorter, or log-end has other content, somebody has copied over it. That keeps the inodes by which a start
//     recognizes an outdated copy. The node waits, and marks the data directory as a copy when it stops.
//
// If the file cannot be examined, as after an I/O error, the disk has failed. The node then stops, as it does after a failed write.
package datadir
