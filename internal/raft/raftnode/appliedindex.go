package raftnode

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

const alignPause = time.Second

// alignApplied makes sure that followers can reach this leader's applied index, by which they judge whether they are complete.
//
// Only commands move that index, but a snapshot may end at a barrier. A leader that started from such a snapshot would stay ahead
// of its followers for as long as nobody writes. ctx ends with its term.
func (g *Group) alignApplied(ctx context.Context) {
	for g.appliedPastCommands() {
		if g.canPad() && g.pad(ctx) == nil {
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
