//go:build !mutants

package requests

import (
	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// ackUncommitted is the mistake of a test build.
func (c *Requests) ackUncommitted(*raftnode.Group, fsm.TP, []byte, *pendingAppend) {}
