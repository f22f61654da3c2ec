// Package loading fills a topic that is empty on the local broker from segment files, instead of by Produce. Package staging owns
// the files. This package decides when to use them, and coordinates the topic's partitions.
//
// A broker loads segment files only when it creates a topic. The method is therefore chosen once for the whole topic, before the
// first append. A topic is loaded if all its partitions are empty, one of them needs a copy from a peer, and the broker has
// passed the checks of package staging.
//
// The topic is first created empty as usual, so bindings, configs and rebuilds need no special case. During the Load, no
// partition of the topic is appended to. New batches wait in the Raft log or in package spool. Each partition copies its older
// batches from a peer into staged files, and resumes after the last staged batch if the node restarts. The empty topic is then
// replaced, and the partitions reconnect as after a broker restart.
//
// The invariant is that only an empty topic is ever deleted. If another program writes to the topic, or earlier files of the
// broker return, the staged files are removed instead.
//
// # Obstacles
//
//   - If retention passes the staged batches, the partition starts again at the new log start offset.
//   - If the staged batches do not lead to the committed hash, or a log with transactions has a gap, the partition starts again.
//     After the third time it is left to Produce.
//   - If no partition has found a peer, and none could be served without one, the load waits. An operator can accept a loss
//     meanwhile, and the fillers for the lost offsets are staged.
//   - If nothing has been staged for 30 s, and every unfinished partition is blocked, the topic is loaded as it is and Produce
//     writes the rest. A partition is blocked if it has no peer or no disk space, is quarantined, or belongs to a Raft group that
//     has not reached this node. The loss of a partition with staged batches can be accepted only after this load, because a loss
//     is judged by what the brokers have.
//   - If the files cannot be written, they are removed, and Produce writes the whole copy.
package loading
