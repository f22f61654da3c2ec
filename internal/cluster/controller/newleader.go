package controller

import (
	"context"
	"fmt"
	"time"

	"lockstep/internal/sys/watch"
)

// newLeaderTimeout is the shortest wait for the outcome of a transfer. It exceeds minTransferTimeout, so twice this value covers
// both the transfer and the wait.
const newLeaderTimeout = 5 * time.Second

// awaitNewLeader waits for the outcome of a transfer. The old leader steps down when the election begins, and any node may win
// that election.
func awaitNewLeader(ctx context.Context, timeout time.Duration, leader *watch.Value[int32], old int32, o transferRequest) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for id := range watch.Changes(ctx, leader.Changed) {
		switch {
		case id == 0 || id == old:
		case id == o.To || o.To == 0:
			return nil
		default:
			return fmt.Errorf("node %d has won the election of Raft group %d, and not node %d: run the command again", id, o.Group, o.To)
		}
	}
	return fmt.Errorf("node %d has stepped down, but no other node is known to lead Raft group %d: see lockstep status", old, o.Group)
}
