// Package ballot stores Raft's term and vote in one transaction.
//
// hashicorp/raft writes the term, the term of the vote and the candidate separately, first on the candidate and then on the voter.
// An election would wait for twelve fsyncs in sequence. With this package each side writes one transaction, which takes two fsyncs,
// under the same keys:
//
//   - A candidate's new term is written together with its vote for itself, before it asks for votes.
//   - A voter's new term is held in memory until its vote is written. If the voter refuses the vote, Flush writes the term.
//
// Raft may therefore act in a term that is not on disk yet. Call Flush before any response leaves the node, and before the log or a
// snapshot is written. A crash can then only lose a term that this node has told nobody about, and that no other file mentions.
package ballot

import (
	"encoding/binary"
	"runtime"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/failpoint"
)

// The keys of hashicorp/raft.
const (
	termKey      = "CurrentTerm"
	voteTermKey  = "LastVoteTerm"
	candidateKey = "LastVoteCand"
)

// wholeKey asks the store below to write all three keys; see Fields. It is never stored itself.
const wholeKey = "lockstep-ballot"

// Fields returns what a store must write, in one transaction, for a call of Set.
func Fields(key, value []byte) map[string][]byte {
	if string(key) != wholeKey {
		return map[string][]byte{string(key): value}
	}
	return map[string][]byte{termKey: value[:8], voteTermKey: value[:8], candidateKey: value[8:]}
}

// Store is a raft.StableStore. Only Raft's main loop may write to it. Any goroutine may call the other methods.
type Store struct {
	raft.StableStore

	// Candidacy returns this node's name as Raft stores it in a vote, or nil unless it is a candidate. Set it before Raft starts.
	Candidacy func() []byte

	writing chan struct{} // a semaphore that is held during a write

	mu       sync.Mutex // guards what follows
	asked    uint64     // the term of the newest request for a vote
	deferred uint64     // a term that is not on disk yet, or 0
	voteTerm uint64     // the vote's term, kept until Raft sets the vote's candidate
	last     vote
}

type vote struct {
	term      uint64
	candidate string
	at        time.Time
}

// New returns a Store that writes to inner. The Set of the store at the bottom must use Fields.
func New(inner raft.StableStore) *Store {
	return &Store{StableStore: inner, Candidacy: func() []byte { return nil }, writing: make(chan struct{}, 1)}
}

// NoteRequest is called by Raft's main loop when it begins to handle a request for a vote.
func (s *Store) NoteRequest(term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = term
}

// SetUint64 implements raft.StableStore. It ends the calling goroutine if the write fails. If it returned the error, Raft would
// panic, and the process would end before the node reports the cause and closes its connections.
func (s *Store) SetUint64(key []byte, value uint64) error {
	var err error
	switch self := s.Candidacy(); {
	case s.holdBack(string(key), value):
	case string(key) == termKey && self != nil:
		err = s.writeVote(value, self)
	case string(key) == termKey:
		err = s.writeTerm(value)
	default:
		err = s.StableStore.SetUint64(key, value)
	}

	if err != nil {
		runtime.Goexit()
	}
	return nil
}

// holdBack keeps a value in memory if it will be written together with a vote, and reports whether it did.
func (s *Store) holdBack(key string, value uint64) bool {
	candidate := s.Candidacy() != nil

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case key == voteTermKey:
		s.voteTerm = value
	case key == termKey && value != 0 && value == s.asked && !candidate:
		s.deferred = value
	default:
		return false
	}
	return true
}

// Set implements raft.StableStore.
func (s *Store) Set(key, value []byte) error {
	if string(key) != candidateKey {
		return s.StableStore.Set(key, value)
	}

	s.mu.Lock()
	term := s.voteTerm
	last := s.last
	s.mu.Unlock()

	if last.term == term && last.candidate == string(value) {
		return nil // the candidate's own vote
	}
	return s.writeVote(term, value)
}

// writeVote also writes the term: Raft votes only in its current one.
func (s *Store) writeVote(term uint64, candidate []byte) error {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()

	whole := append(binary.BigEndian.AppendUint64(nil, term), candidate...)
	if err := s.write(term, func() error { return s.StableStore.Set([]byte(wholeKey), whole) }); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = vote{term, string(candidate), time.Now()}
	return nil
}

func (s *Store) writeTerm(term uint64) error {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	return s.writeTermAlone(term)
}

// Flush returns when Raft's term is on disk.
func (s *Store) Flush() error {
	if s.deferredTerm() == 0 {
		return nil
	}

	s.writing <- struct{}{}
	defer func() { <-s.writing }()

	// Read it again: a later term may have been written meanwhile, and must not be replaced.
	term := s.deferredTerm()
	if term == 0 {
		return nil
	}
	return s.writeTermAlone(term)
}

func (s *Store) deferredTerm() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deferred
}

func (s *Store) writeTermAlone(term uint64) error {
	return s.write(term, func() error { return s.StableStore.SetUint64([]byte(termKey), term) })
}

// write runs a transaction that includes a term. The caller holds s.writing.
func (s *Store) write(term uint64, transaction func() error) error {
	failpoint.Hit(failpoint.VoteBefore)
	err := transaction()
	failpoint.Hit(failpoint.VoteAfter)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.deferred <= term {
		s.deferred = 0
	}
	return nil
}

// VotedWithin reports whether this node has voted in a term or a later one, within the last d.
func (s *Store) VotedWithin(term uint64, d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last.term >= term && time.Since(s.last.at) < d
}
