package pipeline

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
)

// Config is what the pipelines of one Raft group share.
type Config struct {
	// MaxEntries is Raft's MaxAppendEntries. At most three times as many are sent ahead of Raft.
	MaxEntries int
	// FillBytes is the size up to which a request may have more than MaxEntries entries. MaxBytes still applies.
	FillBytes int
	// Entry returns an entry that the leader has on disk, or nil. It is needed only with FillBytes.
	Entry func(index uint64) *raft.Log
	// IsAwaited reports whether somebody may wait for a follower to apply an entry. nil means that this holds for every entry.
	IsAwaited func(*raft.Log) bool
}

// Leader holds the open pipelines of a Raft group. Any goroutine may call its methods.
type Leader struct {
	cfg Config

	mu       sync.Mutex // guards the pipelines too
	open     []*Pipeline
	accepted map[int32]logEnd // by follower, if its last request outside a pipeline succeeded
	fills    map[int32]int    // by follower, the size that its link carries in time; see adaptFill
}

// NewLeader returns a Leader without pipelines.
func NewLeader(cfg Config) *Leader {
	return &Leader{cfg: cfg, accepted: make(map[int32]logEnd), fills: make(map[int32]int)}
}

// Open starts a pipeline to a node. It owns the stream from now on.
func (l *Leader) Open(node int32, s Stream) *Pipeline {
	p := newPipeline(l, node, s)
	l.mu.Lock()
	l.open = append(l.open, p)
	l.mu.Unlock()
	go p.write() // both end when the pipeline is closed
	go p.read()
	return p
}

// SendAhead is called by the leader's main loop before it writes entries. commit is its commit index.
// It does not block, and a follower that lags gets the entries when Raft asks.
func (l *Leader) SendAhead(entries []*raft.Log, commit uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.open {
		last := entries[len(entries)-1]
		if p.next.Term == last.Term && p.queuedBytes < fullBytes && last.Index <= p.reported+uint64(2*l.cfg.MaxEntries) {
			p.queue(entries, commit)
		}
	}
}

// SendCommit tells the followers of a term that the log is committed up to an index, without waiting for the next entry. The index
// must have been committed in that term or an earlier one. It does not block.
func (l *Leader) SendCommit(term, commit uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.open {
		if p.next.Term == term && p.sentCommit < min(commit, lastIndex(&p.next)) {
			p.queue(nil, commit)
			p.due = true
			watch.Signal(p.wake)
		}
	}
}

// NoteFailure is called when another request to a node has failed. The node may have restarted, and
// then it has forgotten the commit index.
func (l *Leader) NoteFailure(node int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.open {
		if p.node == node {
			p.sentCommit = 0
		}
	}
}

// remove is called with l.mu held.
func (l *Leader) remove(p *Pipeline) {
	l.open = slices.DeleteFunc(l.open, func(o *Pipeline) bool { return o == p })
}
