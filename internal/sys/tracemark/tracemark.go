// Package tracemark writes marks into Go's execution trace, by which make bench-trace follows a record from node to node. While no
// trace runs, a mark costs one load from memory.
package tracemark

import (
	"context"
	"runtime/trace"
	"strconv"
)

// The marks, with their values. Package e2e/bench/stages reads them.
const (
	Proposed  = "proposed"  // the time of the proposal, which identifies the batch
	Sent      = "sent"      // Raft group, last index, follower
	Stored    = "stored"    // Raft group, last index
	Confirmed = "confirmed" // Raft group, last index, follower
	Committed = "committed" // the time of the proposal, Raft group, index, partition, offset
	Responds  = "responds"  // API key
)

// Note writes a mark if a trace runs.
func Note(mark string, values ...int64) {
	if trace.IsEnabled() {
		write(mark, values)
	}
}

func write(mark string, values []int64) {
	var text []byte
	for _, v := range values {
		text = append(strconv.AppendInt(text, v, 10), ' ')
	}
	trace.Log(context.Background(), mark, string(text))
}
