// Package controller makes topics, Raft membership and leadership match the catalog, which is the cluster's replicated metadata.
//
// The controller runs reconciliation loops. Each loop compares the catalog with the actual state, and makes the next change. No
// loop depends on having seen an event, so after a failover the next leader finds the same difference and continues.
//
// # Topics
//
// A Raft group's state machine reads only its own log. The catalog's leader therefore proposes entries to the groups that open,
// close and configure partitions. Each entry carries the catalog index at which it was decided, and a group rejects an older index,
// so a deposed leader cannot bring back a deleted topic.
//
// A group cannot undo these entries, and the leader's own catalog may have diverged. From feature level 12 on, the leader proposes
// an entry only when a majority of the catalog's voters has the same change. Below that level, a diverged leader can close a topic
// that the catalog still lists. Each group's leader looks for such topics, and reports them with the finding diverged.
//
// # Membership
//
// Each group's leader changes one server at a time. A learner is promoted when its broker has everything that was applied when the
// leader first looked, and no partition is being copied. For a witness, which has no broker, its log counts instead. A voter is
// removed only if a majority of the remaining voters is following the leader.
//
// One node joins or leaves at a time, except that two nodes may join a single member together. A group with two voters stops when
// either is down, so the leader of a one-voter group waits until both learners have caught up. It commits a new entry and waits for
// each learner to report it, because an older report may come from a node that has just failed. It then promotes one learner, and
// the other as soon as the first promotion is committed. A witness is promoted second. If the first learner fails during that one
// commit, the group has no quorum until it returns. While one of the two nodes is being removed, the other is not promoted, so that
// the removal does not wait for a copy.
//
// To move a group to other nodes, the controller first copies it to the new nodes, then transfers leadership, and then removes the
// old nodes. A node that has left a group keeps its Raft instance open, because its votes must stay on disk. Every broker keeps
// every topic, with empty partitions for the groups that its node does not hold, because a client may ask any node about a topic.
//
// A failed leader may have acknowledged a batch that only its own broker has stored. raft.reap_after therefore removes a member
// only when every other broker has stored everything that was applied. With a witness, a removal needs a healthy majority of the
// other voters, and one of the other brokers. An excused node, for which the Raft logs no longer wait, does not count as healthy.
//
// # Leadership
//
// A leader transfers its leadership when it can no longer serve well, or when the group's preferred leader is healthy again.
// Package fitness chooses the successor. The controller's deadlines grow by eight writes of the slowest disk, so that they also
// hold on slow machines.
package controller
