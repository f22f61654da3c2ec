package apply

import (
	"lockstep/fsm"
	"lockstep/fsm/partlog"
)

// requestBytes is how many bytes cost a broker about as much as one more request.
const requestBytes = 64 << 10

// Work counts the requests that a partition has needed from its broker since the node started. Each batch and each marker counts
// as one request, and a large batch counts as several.
type Work struct {
	Committed, Written uint64
	Transactional      uint64 // the part of Written that belongs to transactions
}

// Backlog describes a partition that has had a transaction, and whose replica on the broker is behind.
type Backlog struct {
	Oldest uint64 // the oldest entry that the broker is missing
	Work
}

func workOf(it *partlog.Item) uint64 { return 1 + uint64(it.Length/requestBytes) }

// count counts an item that the broker has taken, from the Raft log or from a peer.
func (w *Work) count(it *partlog.Item) {
	w.Written += workOf(it)
	if it.Kind == partlog.Transactional || it.Kind == partlog.Marker {
		w.Transactional += workOf(it)
	}
}

// addBacklog notes a lane whose broker is missing the entry at index oldest.
func (s *GroupStatus) addBacklog(l *lane, oldest uint64) {
	history := l.view().history
	if !history.transactions {
		return
	}

	if s.Backlogs == nil {
		s.Backlogs = make(map[fsm.TP]Backlog)
	}
	s.Backlogs[l.tp] = Backlog{oldest, history.work}
}

// addGap counts the rest of a partition's gap, if the broker's log ends in it. p may be nil.
func (s *GroupStatus) addGap(l *lane, p *fsm.Partition) {
	if p == nil || p.GapLength == 0 {
		return
	}
	if left := p.ReservedEnd - l.view().progress.acked; left > 0 && left <= p.GapLength {
		s.GapOffsets += left
	}
}
