package controller

import (
	"context"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
)

// withTimeout is context.WithTimeout for a step that writes to disks. It extends the timeout if any node's disk is slow.
func (l *links) withTimeout(ctx context.Context, onFastDisks time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, onFastDisks+announce.DiskAllowance(l.view.Announcements()))
}

// electionStepTimeout returns a timeout for a step that waits for a group's election. The election may need a second round, and Raft
// waits for up to twice the election timeout before it starts that round.
func (l *links) electionStepTimeout(g *raftnode.Group, least time.Duration) time.Duration {
	return max(least, 3*g.ElectionTimeout()) + announce.DiskAllowance(l.view.Announcements())
}
