//go:build !mutants

package requests

import (
	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// ackUncommitted is a deliberate fault that only a build with the tag mutants has.
func (rq *Requests) ackUncommitted(*raftnode.Group, fsm.TP, []byte, *pendingAppend) {}
