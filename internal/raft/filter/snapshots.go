package filter

import (
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// repeatedSnapshot keeps this invariant: a snapshot never takes entries away from a follower that has its last entry (Raft paper,
// figure 13).
//
// If a leader misses the response to its snapshot, it sends the snapshot again. The library installs it a second time, which sets
// the state machine back and deletes acknowledged entries. So Raft gets a heartbeat of the same leader instead.
type repeatedSnapshot struct {
	passAll
	t          *Transport
	installing chan struct{} // full while a snapshot is received
}

// ReceivesSnapshot reports whether a snapshot is being received or installed.
func (t *Transport) ReceivesSnapshot() bool { return len(t.snapshots.installing) > 0 }

// receive handles one snapshot at a time, because installing one snapshot may make the next one redundant.
func (f *repeatedSnapshot) receive(in incoming, next receiver) (any, error) {
	s, ok := in.request.(*raft.InstallSnapshotRequest)
	if !ok {
		return next(in)
	}

	select {
	case f.installing <- struct{}{}:
		defer func() { <-f.installing }()
	case <-f.t.ctx.Done():
		return nil, raft.ErrTransportShutdown
	}
	if !f.hasEntry(s.LastLogIndex, s.LastLogTerm) {
		return next(in)
	}

	response, err := next(incoming{request: &raft.AppendEntriesRequest{RPCHeader: s.RPCHeader, Term: s.Term}, from: in.from})
	if err != nil {
		return nil, err
	}
	beat := response.(*raft.AppendEntriesResponse)
	return &raft.InstallSnapshotResponse{RPCHeader: beat.RPCHeader, Term: beat.Term, Success: beat.Success}, nil
}

// hasEntry reports whether this node has the log up to the entry with this index and term. A node that has applied a different
// entry at this index has diverged, and must receive the snapshot in order to detect the divergence.
func (f *repeatedSnapshot) hasEntry(index, term uint64) bool {
	var l raft.Log
	if f.t.cfg.Log.GetLog(index, &l) == nil {
		return l.Term == term
	}
	return f.t.raft.AppliedIndex() >= index
}

// replacedLog keeps this invariant: a follower that has installed a snapshot accepts the entries that follow it.
//
// The library deletes the log when it installs a snapshot, but keeps the index and the term of the log's last entry in memory. If
// a deposed leader's entries reached to the snapshot or beyond it, the library compares each request with entries that are gone,
// and rejects it until the node restarts (issue 697 of hashicorp/raft). So while the log is empty, this filter checks the previous
// entry itself, and shows Raft the deleted entries as ones of term 0. They conflict with the leader's, and Raft replaces them.
type replacedLog struct {
	passAll
	raft.LogStore
	busy      chan struct{}            // full while Raft has a request that may change the log
	installed atomic.Pointer[raft.Log] // index and term of the last entry of the newest snapshot from a leader
}

// Log returns Config.Log as Raft must use it.
func (t *Transport) Log() raft.LogStore { return t.replacedLog }

// receive lets one request at a time change the log, so that the result of checkPrevious is still valid when Raft gets the
// request.
func (f *replacedLog) receive(in incoming, next receiver) (any, error) {
	a, appends := in.request.(*raft.AppendEntriesRequest)
	s, installs := in.request.(*raft.InstallSnapshotRequest)
	if !installs && (!appends || isHeartbeat(a)) {
		return next(in)
	}

	f.busy <- struct{}{} // next returns when the transport is closed
	defer func() { <-f.busy }()
	if appends {
		return next(in.with(f.checkPrevious(a)))
	}

	response, err := next(in)
	if resp, ok := response.(*raft.InstallSnapshotResponse); ok && resp.Success {
		f.installed.Store(&raft.Log{Index: s.LastLogIndex, Term: s.LastLogTerm})
	}
	return response, err
}

// checkPrevious performs the consistency check for a log that a snapshot has replaced, and returns the request to pass to Raft
// instead of a. The library skips its own check if the previous index is 0.
func (f *replacedLog) checkPrevious(a *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	s := f.installed.Load()
	if s == nil || a.PrevLogEntry > s.Index || !f.isEmpty() {
		return a
	}

	checked := *a
	switch {
	case a.PrevLogEntry == s.Index && a.PrevLogTerm == s.Term:
		checked.PrevLogEntry = 0
		checked.PrevLogTerm = 0
	case a.PrevLogEntry == 0: // a late request, whose entries would begin below the snapshot: Raft is to reject it
		checked.PrevLogEntry = s.Index
		checked.PrevLogTerm = 0
	}
	return &checked
}

func (f *replacedLog) isEmpty() bool {
	last, err := f.LastIndex()
	return err == nil && last == 0
}

// isDeleted reports whether an index lies beyond the snapshot that has replaced the log, and no entry has been appended since.
func (f *replacedLog) isDeleted(index uint64) bool {
	s := f.installed.Load()
	return s != nil && index > s.Index && f.isEmpty()
}

// GetLog implements raft.LogStore.
func (f *replacedLog) GetLog(index uint64, l *raft.Log) error {
	err := f.LogStore.GetLog(index, l)
	if errors.Is(err, raft.ErrLogNotFound) && f.isDeleted(index) {
		*l = raft.Log{Index: index, Type: raft.LogNoop}
		return nil
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (f *replacedLog) DeleteRange(from, to uint64) error {
	if f.isDeleted(from) {
		return nil
	}
	return f.LogStore.DeleteRange(from, to)
}

// IsMonotonic implements raft.MonotonicLogStore.
func (f *replacedLog) IsMonotonic() bool {
	m, ok := f.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}
