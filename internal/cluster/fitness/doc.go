// Package fitness decides which node should lead a Raft group, whether a broker has caught up, and which time a majority agrees on.
// It is pure: the caller supplies the time and the nodes' announcements, which are their periodic health reports.
//
// # Levels
//
// A node is unfit, can vote, has a running broker, may lead, or is healthy. Each level includes the ones before it, and every level
// below healthy comes with a reason. How far a broker may lag depends on what the broker is needed for.
//
// One function ranks the candidates for a leadership transfer. The more urgent the transfer, the less it requires of them. A
// drained node ranks last. That mark is in the replicated metadata, so it survives the node's restarts and the loss of its disk.
//
// # Slow leaders
//
// A producer waits for two stages: the Raft commit, and then the leader's broker. A commit takes the longer of two times: the
// leader's own write, and the round trip plus the write of the follower that completes the majority. A leader is slow if its
// commits take 100 ms throughout 3 s, or if its broker is repeatedly 0.5 s behind for 3 s.
//
// A slow leader is replaced only by a node that needs less than a quarter of the time at the slow stage, and less time in total.
// The leader is judged by its best time in 3 s, and a candidate by its worst time in 10 s, so leadership does not move while all
// nodes are slow in turn. The round trip is the shortest one in ten minutes, because the queueing that a leader's load causes would
// follow the leadership to any node. A node that reports no times counts as no faster than the leader.
//
// A preferred leader gets its group back only if it would commit within 75 ms, or within twice the current time.
//
// # Backoff
//
// Each unplanned loss of leadership increases a node's backoff, and losses within 5 s count once. A restarted node forgets its
// count, so every node counts the losses of all nodes, and the longest backoff applies. A backoff lowers the node's rank, and
// blocks only transfers that can wait. Elections ignore it.
//
// # Time
//
// One wrong clock must not expire records. The cluster's time is therefore the latest wall-clock time that a majority of the voters
// has reached; see Clock.
package fitness
