package apply

import (
	"sync/atomic"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
)

// TransactionLoad shows whether the broker gains on the transactions of a Raft group. It counts batches and markers, because each
// needs a request of its own, whatever its size. Only ready partitions count.
type TransactionLoad struct {
	Committed, Written uint64 // since the node started
	// Oldest is the oldest entry that the broker lacks, for each partition that has had a transaction and lacks any.
	Oldest map[fsm.TP]uint64
}

// transactionCounts are those of TransactionLoad. Any goroutine may use them.
type transactionCounts struct{ committed, written atomic.Uint64 }

// countTransactional adds an item to one of the transactionCounts, if it counts. l.mu is held.
func (l *lane) countTransactional(count *atomic.Uint64, kind partlog.Kind) {
	if (kind == partlog.Transactional || kind == partlog.Marker) && l.serves() {
		count.Add(1)
	}
}

// countWritten counts an item that the broker has taken.
func (l *lane) countWritten(kind partlog.Kind) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.countTransactional(&l.f.transactions.written, kind)
}

// addBacklog notes a ready lane whose broker lacks the entry at index oldest.
func (t *TransactionLoad) addBacklog(l *lane, oldest uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.history.transactions {
		return
	}

	if t.Oldest == nil {
		t.Oldest = make(map[fsm.TP]uint64)
	}
	t.Oldest[l.tp] = oldest
}
