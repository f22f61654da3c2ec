package transport

import "github.com/hashicorp/raft"

// StoredFunc is called when a follower's log has this leader's entries up to an index. It is called before Raft
// learns of it, and must not block.
type StoredFunc func(node int32, index uint64)

// ReportStored sets the StoredFunc, because hashicorp/raft does not expose its match indexes. Call it before Raft starts.
func (g *GroupTransport) ReportStored(f StoredFunc) { g.stored = f }

// note reports what the response to an AppendEntries proves. That of a heartbeat proves nothing.
func (f StoredFunc) note(node int32, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if index := req.PrevLogEntry + uint64(len(req.Entries)); f != nil && resp.Success && index > 0 {
		f(node, index)
	}
}
