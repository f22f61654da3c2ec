package saved

import (
	"context"
	"maps"
	"slices"

	"lockstep/fsm/partlog"
)

// Unfinished holds a Search between two attempts of a rebuild, so that an error of a peer or of the broker does not cost
// hours of reading. Its owner closes it. A nil Unfinished holds nothing.
type Unfinished struct{ search *Search }

// Keep takes over a search that was not committed. It closes one that cannot continue.
func (u *Unfinished) Keep(s *Search) {
	if u == nil || s.broken {
		s.Close()
		return
	}

	u.Close()
	u.search = s
	s.interrupted = true
}

// Take removes and returns the search, or nil if there is none.
func (u *Unfinished) Take() *Search {
	if u == nil {
		return nil
	}

	s := u.search
	u.search = nil
	return s
}

// Close closes the search that it holds.
func (u *Unfinished) Close() {
	if s := u.Take(); s != nil {
		s.Close()
	}
}

// stillValid reports whether the part that was read before an interruption is still valid. Meanwhile the broker may have lost the
// end of its log and stored other records at those offsets, or the peers may have lost records.
func (p *partitionSearch) stillValid(ctx context.Context) (bool, error) {
	now, _ := p.topic.Partition(p.tp.Partition)
	if p.last == nil || p.unreadable || !slices.Equal(now.Lost, p.committed.Lost) {
		return false, nil
	}

	batches, err := p.batchesAt(ctx, p.last.Base, p.last.Base+1)
	return len(batches) > 0 && batches[0].ChecksumOK() && partlog.Of(batches[0]).Header == *p.last, err
}

// clone returns a copy to go back to if a read fails halfway.
func (p *partitionSearch) clone() partitionSearch {
	c := *p
	c.recent = slices.Clone(p.recent)
	c.open = maps.Clone(p.open)
	return c
}
