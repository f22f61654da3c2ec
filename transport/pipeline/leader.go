// Package pipeline sends a Raft leader's entries to its followers, at other times than hashicorp/raft
// would: while the leader still writes them, and to the followers that no majority needs a little
// later, several at once.
//
// Raft asks for an entry to be sent only after its own fsync. By then the follower has mostly stored
// it, and Raft gets that answer. So Raft counts no copy before it is on disk, the leader's included
// (Ongaro's dissertation, section 10.2.1). If the leader crashes between sending and writing, its
// followers have an entry that it lacks. That is no harm: it never leads in that term again.
package pipeline

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Config is what the pipelines of one Raft group share.
type Config struct {
	// MaxEntries is Raft's MaxAppendEntries. No request has more, and a follower has at most three times
	// as many that Raft does not know of.
	MaxEntries int
	// Term returns Raft's current term.
	Term func() uint64
	// Voters returns the nodes that vote, the leader among them. If it returns none, no follower gets
	// entries late.
	Voters func() []int32
}

// Leader is the open pipelines of a Raft group. Any goroutine may call its methods.
type Leader struct {
	cfg Config

	// One lock for all pipelines, because whether one of them waits depends on the others.
	mu sync.Mutex
	// open is ordered: the first voters get entries at once.
	open   []*Pipeline
	voters []int32
}

// NewLeader returns a Leader without pipelines.
func NewLeader(cfg Config) *Leader { return &Leader{cfg: cfg} }

// Open starts a pipeline to a node. It owns the stream from now on.
func (l *Leader) Open(node int32, s Stream) *Pipeline {
	p := newPipeline(l, node, s)
	l.mu.Lock()
	l.open = append(l.open, p)
	l.mu.Unlock()
	l.askVoters()
	go p.write() // both end when the pipeline is closed
	go p.read()
	return p
}

// SendAhead is called by the leader's main loop before it writes entries. commit is its commit index.
// It does not block, and a follower that lags gets the entries when Raft asks.
func (l *Leader) SendAhead(entries []*raft.Log, commit uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for _, p := range l.open {
		last := entries[len(entries)-1]
		if p.next.Term == last.Term && p.queuedBytes < fullBytes && last.Index <= p.reported+uint64(2*l.cfg.MaxEntries) {
			p.queue(entries, commit, now)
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
			p.toldCommit = 0
		}
	}
}

// remove is called with l.mu held.
func (l *Leader) remove(p *Pipeline) {
	l.open = slices.DeleteFunc(l.open, func(o *Pipeline) bool { return o == p })
	l.rank()
}
