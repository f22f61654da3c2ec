package logrescue

import (
	"errors"
	"io"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/spool"
)

// A node that copies a partition has moved its older batches from the Raft log to the spool. For that partition, the log
// reaches back as far as the spool does.

// openSpool returns spool.ErrNotSpooled if the node has no such batches.
type openSpool func(tp fsm.TP, from int64) (*spool.Reader, error)

func noSpool(fsm.TP, int64) (*spool.Reader, error) { return nil, spool.ErrNotSpooled }

// WithSpool makes the server read a spool too. The node must not be open yet.
func (s *Server) WithSpool(open func(tp fsm.TP, from int64) (*spool.Reader, error)) *Server {
	s.spool = open
	return s
}

// spooled reads the batches of some losses that precede the Raft log, one partition after the other.
type spooled struct {
	open    openSpool
	losses  []fsm.Loss
	first   uint64 // of the Raft log
	current *spool.Reader
}

// next returns errEnd after the last batch.
func (s *spooled) next() (fsm.Item, error) {
	for ; len(s.losses) > 0; s.losses = s.losses[1:] {
		it, err := s.nextOf(s.losses[0])
		if err == nil {
			return it, nil
		}

		s.close()
		if !errors.Is(err, io.EOF) && !errors.Is(err, spool.ErrNotSpooled) {
			return it, err
		}
	}
	return fsm.Item{}, errEnd
}

func (s *spooled) nextOf(l fsm.Loss) (item fsm.Item, err error) {
	if s.current == nil {
		s.current, err = s.open(l.TP, l.From)
		if err != nil {
			return item, err
		}
	}

	it, err := s.current.Next()
	if err == nil && it.Index >= s.first {
		err = io.EOF
	}
	return fsm.Item{TP: l.TP, Item: it.Item, Command: fsm.LogPosition{Index: it.Index}}, err
}

func (s *spooled) close() {
	if s.current != nil {
		s.current.Close()
		s.current = nil
	}
}

// reach returns the log index of the first spooled batch. If there is none, it returns the first index of the Raft log.
func (s *spooled) reach() (uint64, error) {
	defer s.close()

	it, err := s.next()
	if errors.Is(err, errEnd) {
		return s.first, nil
	}
	return it.Command.Index, err
}
