package node

import (
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/logqueue"
)

// LogOutput is where a node's log goes.
type LogOutput struct {
	// Recent returns the newest lines.
	Recent func() []byte
	// Queue is nil if the log is written directly.
	Queue *logqueue.Queue
}

func (o LogOutput) findings() []finding.Finding {
	if o.Queue == nil {
		return nil
	}
	return o.Queue.Findings()
}
