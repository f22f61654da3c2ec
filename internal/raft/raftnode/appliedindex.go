package raftnode

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

const alignPause = time.Second

// alignApplied ensures that followers can reach this leader's applied index. Followers compare their own applied index with it to
// decide whether their replicas are complete.
//
// Only commands advance the applied index, but a snapshot may end at a barrier entry. A leader that started from such a snapshot
// would stay ahead of its followers until the next write, so alignApplied commits a harmless command. ctx ends with the leader's
// term.
func (g *Group) alignApplied(ctx context.Context) {
	for g.appliedPastCommands() {
		if g.pad(ctx) == nil {
			return
		}
		if !watch.Pause(ctx, alignPause) {
			return
		}
	}
}

func (g *Group) appliedPastCommands() (past bool) {
	g.machine.read(func(s *fsm.Group) { past = g.machine.applied.Get() > s.Index })
	return past
}
