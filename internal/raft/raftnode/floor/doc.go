// Package floor tracks how much of a Raft log must be kept in a cluster with a witness, which is a voter without a broker.
//
// In such a cluster, a majority may contain only one broker. If that broker is lost, the other one has no peer to copy from, and
// must get every missing record from a Raft log. A node's checkpoint is the index up to which its broker has the log on disk. The
// floor is the lowest checkpoint among the voters that have a broker, and no node trims its log at or above the floor.
//
// The entry at the floor stays because Raft needs the term of the entry before the first one that it sends. Four times
// raft.max_append_entries earlier entries stay too, because a leader that has missed a follower's last responses resumes there.
//
// Nodes announce their own checkpoints and those that they know, so any peer can supply the floor. Each node saves the checkpoints
// in its stable store, and a saved checkpoint never decreases. A node counts for the floor immediately. It stops counting when it
// is removed or excused, but only once this node's catalog is as new as its leader's.
//
// A log is full when the part above the floor reaches the smallest limit that any voter announces. Brokers are flushed at three
// quarters of that limit. A cluster without a witness has no floor.
package floor
