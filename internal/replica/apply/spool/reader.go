package spool

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
)

// ErrNotSpooled means that the spool does not have the end of the log that was asked for.
var ErrNotSpooled = errors.New("the batches are not in the spool")

// Reader returns a partition's spooled batches in order. One goroutine uses it, and closes it.
type Reader struct {
	// Start is the partition's state before the first batch, nil if its log was empty.
	Start *fsm.Partition

	sc   scanner
	rest []segment
}

// Read returns the batches that lead to the state want. They begin at or below offset from, if the spool reaches back that far.
// The Reader has no open file before its first Next.
func (s *Spool) Read(from int64, want *fsm.Partition) (*Reader, error) {
	log, err := s.endingAt(want.TP, endOf(want))
	if err != nil {
		return nil, err
	}

	log = above(log, from)
	if len(log) == 0 {
		return nil, ErrNotSpooled
	}

	sc := scanner{seg: log[0]}
	defer sc.close()
	raw, err := sc.begin()
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", sc.seg.path(), err)
	}

	state, err := fsm.DecodeGroup(raw)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", sc.seg.path(), err)
	}
	return &Reader{Start: state.Partitions[want.TP], rest: log}, nil
}

// NextBytes returns about how much memory Next will take.
func (r *Reader) NextBytes() int {
	if r.advance() != nil {
		return 0 // Next reports it
	}

	head, err := r.sc.in.Peek(frameHeadBytes)
	if err != nil {
		return 0
	}
	return int(binary.BigEndian.Uint32(head))
}

// Next returns io.EOF after the last batch.
func (r *Reader) Next() (it backlog.Item, err error) {
	if err := r.advance(); err != nil {
		return it, err
	}

	it, err = r.sc.next()
	if err != nil {
		return it, fmt.Errorf("read %s: %w", r.sc.seg.path(), err)
	}
	return it, nil
}

// advance opens the next file at the end of one. After an error it may be called again.
func (r *Reader) advance() error {
	if r.sc.at != r.sc.seg.to {
		return nil
	}

	r.sc.close()
	if len(r.rest) == 0 {
		return io.EOF
	}

	next := scanner{seg: r.rest[0]}
	if _, err := next.begin(); err != nil {
		next.close()
		return fmt.Errorf("read %s: %w", next.seg.path(), err)
	}
	r.sc = next
	r.rest = r.rest[1:]
	return nil
}

// Close may be called more than once.
func (r *Reader) Close() { r.sc.close() }
