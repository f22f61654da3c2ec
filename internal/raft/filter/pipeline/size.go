package pipeline

import (
	"cmp"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft limits a request only by its number of entries. Any entry may have the maximum size, so the limit must be low,
// even if the actual entries are small. Raft reads a request's entries again only after the transport has returned, so the
// transport can append more entries to the request.

const (
	// MaxBytes bounds the entries of a request, unless it has only one.
	MaxBytes = 4 << 20
	// entryOverhead is added to each entry's size. It covers the entry's memory, and bounds their number.
	entryOverhead = 256

	minFillBytes = 16 << 10
	quickRequest = time.Second
	slowRequest  = 5 * time.Second // below the transport's timeout
)

func sizeOf(e *raft.Log) int { return len(e.Data) + len(e.Extensions) + entryOverhead }

// fitting returns how many of the entries make one request.
func (l *Leader) fitting(entries []*raft.Log) int {
	bytes := 0
	for n, e := range entries {
		bytes += sizeOf(e)
		if n > 0 && bytes > MaxBytes || n >= l.cfg.MaxEntries && bytes > l.cfg.FillBytes {
			return n
		}
	}
	return len(entries)
}

// fill adds the following entries to a request that Raft has cut at MaxEntries.
func (l *Leader) fill(node int32, req *raft.AppendEntriesRequest) {
	if len(req.Entries) != l.cfg.MaxEntries {
		return
	}

	entries := req.Entries
	room := min(l.cfg.FillBytes, l.fillFor(node))
	for _, e := range entries {
		room -= sizeOf(e)
	}
	for index := lastIndex(req) + 1; room > 0; index++ {
		e := l.cfg.Entry(index)
		if e == nil || sizeOf(e) > room {
			break
		}
		entries = append(entries, e)
		room -= sizeOf(e)
	}
	req.Entries = entries
}

func (l *Leader) fillFor(node int32) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return cmp.Or(l.fills[node], MaxBytes)
}

// adaptFill adjusts a follower's fill size after a request that followed a successful request. A filled request may time out
// although it is making progress, as on a very narrow link. The
// next request must then be smaller.
func (l *Leader) adaptFill(node int32, took time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	size := cmp.Or(l.fills[node], MaxBytes)
	switch {
	case err != nil && took >= slowRequest:
		l.fills[node] = max(size/4, minFillBytes)
	case err == nil && took < quickRequest:
		l.fills[node] = min(2*size, MaxBytes)
	}
}

// logEnd is the end of what a follower has accepted from the leader of a term.
type logEnd struct{ term, index uint64 }

// Replicate sends a request of Raft outside a pipeline, as Raft does until a follower has caught up. It may add entries to req,
// and may split it. call sends one request, and reads its response into resp.
func (l *Leader) Replicate(node int32, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, call func(*raft.AppendEntriesRequest) error) error {
	if len(req.Entries) == 0 {
		return call(req)
	}

	commit := min(req.LeaderCommitIndex, lastIndex(req)) // see commitAhead
	continues := l.swapAccepted(node, logEnd{}) == logEnd{req.Term, req.PrevLogEntry}
	if continues {
		l.fill(node, req) // not while the follower is down, or Raft searches for the end of its log
	}

	for rest := *req; len(rest.Entries) > 0; {
		part := l.cut(&rest, commit)
		began := time.Now()
		err := call(&part)
		if continues {
			l.adaptFill(node, time.Since(began), err)
		}
		if err != nil || !resp.Success {
			return err
		}
	}
	l.swapAccepted(node, logEnd{req.Term, lastIndex(req)})
	return nil
}

func (l *Leader) swapAccepted(node int32, end logEnd) (before logEnd) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before = l.accepted[node]
	l.accepted[node] = end
	return before
}

// commitAhead is how far a follower may commit beyond what Raft knows it to have. If a response is lost, Raft sends those entries
// again, and a cluster with a witness keeps only a few entries below the index that all brokers have stored.
func (l *Leader) commitAhead() uint64 { return 3 * uint64(l.cfg.MaxEntries) }

// cut takes one request from the front of rest. Its commit index is at most commit.
func (l *Leader) cut(rest *raft.AppendEntriesRequest, commit uint64) raft.AppendEntriesRequest {
	req := *rest
	n := l.fitting(rest.Entries)
	req.Entries = rest.Entries[:n]
	rest.Entries = rest.Entries[n:]
	if n > 0 {
		rest.PrevLogEntry = req.Entries[n-1].Index
		rest.PrevLogTerm = req.Entries[n-1].Term
	}
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, commit)
	return req
}
