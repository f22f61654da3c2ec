// Package raftcheck checks the guarantees of figure 3 of the Raft paper, from the messages on the network and from what the nodes
// store and apply. It follows the paper, and knows nothing of the implementation.
package raftcheck

import (
	"fmt"
	"sync"

	"lockstep/internal/testkit/raftwire"
)

// Property is something that must hold at all times.
type Property string

// The first five are those of figure 3.
const (
	// ElectionSafety: at most one leader is elected in a term.
	ElectionSafety Property = "Election Safety"
	// LeaderAppendOnly: a leader never overwrites or deletes entries in its log.
	LeaderAppendOnly Property = "Leader Append-Only"
	// LogMatching: two logs that have an entry with the same index and term are identical up to that entry.
	LogMatching Property = "Log Matching"
	// LeaderCompleteness: an entry that is committed in a term is in the logs of the leaders of all higher terms.
	LeaderCompleteness Property = "Leader Completeness"
	// StateMachineSafety: no two servers apply different entries at the same index.
	StateMachineSafety Property = "State Machine Safety"

	// ProvenCommit: the commit index of a request does not exceed the index of its last entry.
	ProvenCommit Property = "Proven Commit Index"
	// FreshReads: no leader reads under a lease after a later leader has committed an entry.
	FreshReads Property = "Fresh Reads"
	// DurableVotes: a server votes once in a term, and no restart takes its term back.
	DurableVotes Property = "Durable Votes"
)

// Checker checks one Raft group. Any goroutine may call its methods.
type Checker struct {
	report func(Property, string)

	mu       sync.Mutex // guards what follows
	violated map[Property]bool
	// entries has every entry that any log ever had. Each names its predecessor, so a position stands for a whole log.
	entries        map[raftwire.Position]*entry
	configurations []raftwire.Entry
	leaders        map[uint64]*leader // by term
	newestTerm     uint64             // of leaders
	committed      map[uint64]uint64  // the term of each committed entry, by index
	lastCommitted  raftwire.Position
	committedBy    map[uint64]uint64 // the highest index that is known to be committed in a term or before it, by term
	votes          map[ballot]raftwire.Server
	terms          map[raftwire.Server]uint64 // the highest in which each has responded to a candidate
}

// New returns a checker that reports the first violation of each property. report must not call the checker.
func New(report func(p Property, how string)) *Checker {
	return &Checker{report: report, violated: make(map[Property]bool), entries: make(map[raftwire.Position]*entry),
		leaders: make(map[uint64]*leader), committed: make(map[uint64]uint64), committedBy: make(map[uint64]uint64),
		votes: make(map[ballot]raftwire.Server), terms: make(map[raftwire.Server]uint64)}
}

func (c *Checker) violate(p Property, format string, args ...any) {
	if !c.violated[p] {
		c.violated[p] = true
		c.report(p, fmt.Sprintf(format, args...))
	}
}

// Sent checks a message, whether or not it arrives.
func (c *Checker) Sent(m *raftwire.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case m.Response && m.Kind == raftwire.Vote:
		c.noteVote(m)
	case m.Response, m.Kind == raftwire.Vote, m.Kind == raftwire.PreVote, m.Kind == raftwire.TimeoutNow:
	case m.Kind == raftwire.Snapshot:
		c.noteLeader(m)
		c.commit(m.From.Node, m.Previous, m.Term)
	default:
		c.noteLeader(m)
		c.noteEntries(m.From.Node, m.Previous, m.Entries)
		c.noteCommitIndex(m)
	}
}

// Stored checks entries that a node appends to its log. previous is the zero value if the entry before them is not known.
func (c *Checker) Stored(node int32, previous raftwire.Position, entries []raftwire.Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteEntries(node, previous, entries)
}

// DeletedAsLeader checks that a leader deletes entries up to an index only to compact its log, which needs them to be applied.
func (c *Checker) DeletedAsLeader(node int32, upTo, applied uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if upTo > applied {
		c.violate(LeaderAppendOnly, "node %d leads, and deletes entries up to %d, of which it has applied only %d", node, upTo, applied)
	}
}

// Applied checks that a node may have applied its log up to an entry. term is the node's current term, or a higher one.
func (c *Checker) Applied(node int32, last raftwire.Position, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.commit(node, last, term)
}

// ReadUnderLease checks that the leader of a term may respond to a read now, without asking another node.
func (c *Checker) ReadUnderLease(node int32, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.lastCommitted.Term > term {
		c.violate(FreshReads, "node %d holds the read lease of term %d, and %s is committed", node, term, c.lastCommitted)
	}
}
