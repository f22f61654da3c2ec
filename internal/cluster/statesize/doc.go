// Package statesize measures the replicated state, and keeps it within its limits.
//
// All nodes hold the same state, so they would run out of memory together. In addition, a Raft group whose state no longer fits
// into a snapshot can neither trim its log nor add a node. The state machine cannot enforce a limit, because its results must not
// depend on one node's settings. Leaders therefore refuse requests before proposing them, and idle producers are evicted by a
// replicated command. An eviction cannot be undone, so it requires that a majority's budget is exceeded.
//
// The estimate (fsm.Memory) uses constant weights, so nodes with the same Raft groups compute the same size. It counts Raft's state
// machine, the second state machine from which the broker is written, and three encoded checkpoints. It does not count temporary
// copies: a decoded checkpoint, and the two encoded states of a snapshot that is being written or read.
//
// The state is measured every second, and a large state at least once a minute. Each applied entry also reports how much the state
// may have grown, and the state is measured again as soon as the sum could reach a limit.
package statesize
