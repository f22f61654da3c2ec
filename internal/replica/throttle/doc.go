// Package throttle limits copies from peers and restores, which this package calls healing, to the capacity that clients leave.
//
// Every half second, each node compares its Produce latency with a baseline, and tells the others whether it is slow. A node that
// is healing multiplies its rate by 0.7 if any node is slow. Otherwise it raises the rate by an eighth, if the rate made it wait.
// The rate never falls below LeastRate plus what producers write, so a copy always ends. There is no limit while no node has
// producers, or while producers wait for the copy: because its node leads the Raft group, its spool or Raft log is full, or
// min.insync.replicas needs the replica.
//
// # When a node is slow
//
// The baseline is the last 60 steps in which no node healed above the minimum rate. Until four of them have had responses, a node
// with producers reports that it is slow. If the load grows during a long copy, the copy therefore falls to the minimum rate, the
// new latency becomes the baseline, and the copy speeds up again.
//
// The p99 is slow if it is above twice the baseline's median, and above nine in ten of the baseline's steps. The p50 of 20 or
// more responses is slow if it is above 1.5 times the baseline's lower quartile, and above four in five of its newest 20 steps. A
// node is also slow if producers wait without any response. A rise of less than 2 ms never counts.
//
// # What is throttled
//
// A batch that is written by Produce costs its bytes, plus 1 KiB, plus 16 bytes for each offset. In segment files only the bytes
// count. The throttle also covers the comparison of keys after a copy, the search for the intact part of a last replica, and
// batches that a follower's broker has lost and gets again from the Raft log. It does not slow a broker that only lags, or the
// background scrub.
//
// The setting recovery.copy_bytes_per_second is a separate upper limit on what a copy receives, in which a filler's offset counts
// as one byte. It does not apply to the first broker of a restore, or to spooled batches.
package throttle
