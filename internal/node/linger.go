package node

import (
	"context"

	"lockstep/internal/sys/watch"
)

// passLeader tells the applier whether another node leads a Raft group, until ctx ends. Only a follower may delay batches, as
// with linger.ms. A candidate has no known leader, so delayed batches are sent before it wins the election.
func passLeader(ctx context.Context, self int32, leader *watch.Value[int32], allowLinger func(bool)) {
	defer allowLinger(false)
	for ctx.Err() == nil {
		id, changed := leader.Changed()
		allowLinger(id != 0 && id != self)
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
