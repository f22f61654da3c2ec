package node

import (
	"context"

	"lockstep/internal/sys/watch"
)

// passLeader tells the applier this node's role in a Raft group, until ctx ends. A follower may delay batches, as with linger.ms, and
// a leader may promise them. A candidate has no known leader, so delayed batches are sent before it wins the election.
func passLeader(ctx context.Context, self int32, leader *watch.Value[int32], setRole func(follows, leads bool)) {
	defer setRole(false, false)
	for id := range watch.Changes(ctx, leader.Changed) {
		setRole(id != 0 && id != self, id == self)
	}
}
