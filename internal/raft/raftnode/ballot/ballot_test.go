package ballot

import (
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// disk counts transactions. Its Set is that of the product's store.
type disk struct {
	*raft.InmemStore
	writes int
	broken error
}

func (d *disk) Set(key, value []byte) error {
	if d.broken != nil {
		return d.broken
	}

	d.writes++
	for key, value := range Fields(key, value) {
		if err := d.InmemStore.Set([]byte(key), value); err != nil {
			return err
		}
	}
	return nil
}

func (d *disk) SetUint64(key []byte, value uint64) error {
	return d.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

func (d *disk) has(t *testing.T, writes int, term, voteTerm uint64, candidate string) {
	t.Helper()
	text := func(key string) []byte {
		value, _ := d.Get([]byte(key)) // a missing key is empty
		return value
	}
	number := func(key string) (n uint64) {
		_, _ = binary.Decode(text(key), binary.BigEndian, &n)
		return n
	}

	if d.writes != writes || number(termKey) != term || number(voteTermKey) != voteTerm || string(text(candidateKey)) != candidate {
		t.Errorf("%d writes, term %d, a vote for %q in term %d; want %d, %d, %q and %d",
			d.writes, number(termKey), text(candidateKey), number(voteTermKey), writes, term, candidate, voteTerm)
	}
}

func newStore() (*Store, *disk) {
	d := &disk{InmemStore: raft.NewInmemStore()}
	return New(d), d
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// voteAsRaftDoes is the sequence of persistVote in hashicorp/raft.
func voteAsRaftDoes(t *testing.T, s *Store, term uint64, candidate string) {
	t.Helper()
	must(t, s.SetUint64([]byte(voteTermKey), term))
	must(t, s.Set([]byte(candidateKey), []byte(candidate)))
}

func TestCandidateWritesOnceAndBeforeItAsks(t *testing.T) {
	s, d := newStore()
	s.Candidacy = func() []byte { return []byte("self") }

	s.NoteRequest(5) // of a rival, which Raft has refused
	must(t, s.SetUint64([]byte(termKey), 5))
	d.has(t, 1, 5, 5, "self")

	voteAsRaftDoes(t, s, 5, "self")
	must(t, s.Flush())
	d.has(t, 1, 5, 5, "self")
}

func TestVoterWritesOnce(t *testing.T) {
	s, d := newStore()
	s.NoteRequest(5)
	must(t, s.SetUint64([]byte(termKey), 5))
	voteAsRaftDoes(t, s, 5, "other")
	d.has(t, 1, 5, 5, "other")

	must(t, s.Flush())
	d.has(t, 1, 5, 5, "other")

	if !s.VotedWithin(5, time.Minute) || s.VotedWithin(6, time.Minute) || s.VotedWithin(5, 0) {
		t.Error("it is wrong about its last vote")
	}
}

func TestRefusedVoteLeavesTheTermToFlush(t *testing.T) {
	s, d := newStore()
	s.NoteRequest(5)
	must(t, s.SetUint64([]byte(termKey), 5))

	d.broken = errors.New("input/output error")
	if s.Flush() == nil {
		t.Error("a term counts as stored that is not")
	}

	d.broken = nil
	must(t, s.Flush())
	d.has(t, 1, 5, 0, "")
}

func TestDeferredTermNeverReplacesALaterOne(t *testing.T) {
	s, d := newStore()
	s.NoteRequest(5)
	must(t, s.SetUint64([]byte(termKey), 5))
	must(t, s.SetUint64([]byte(termKey), 6)) // from a leader's request
	d.has(t, 1, 6, 0, "")

	must(t, s.Flush())
	d.has(t, 1, 6, 0, "")
}
