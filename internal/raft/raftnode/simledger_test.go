package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
)

// simLedger is the log of the partition with transactions, as a broker would keep it. The first node
// to replay an entry writes it. Every later replay, from whichever snapshot, must give the same.
type simLedger struct {
	w *simWorld

	mu      sync.Mutex // guards what follows
	index   uint64
	entries map[uint64]string // what each has done to the partition
	items   []simItem
	current *simView // of items; nil after a truncation
	decided map[partlog.Writer]partlog.Outcome
}

type simItem struct {
	fsm.Item
	numbers []uint64
}

// simView is what a broker computes from a log.
type simView struct {
	end      int64
	hash     uint64
	sequence int32                    // of the applier
	open     map[partlog.Writer]int64 // the first offsets
	records  map[partlog.Writer]int32
	outcomes map[partlog.Writer]partlog.Outcome
}

func (v *simView) add(it fsm.Item) {
	switch w := it.Writer(); it.Kind {
	case partlog.Marker:
		v.outcomes[w] = it.Outcome
		delete(v.open, w)
	case partlog.Transactional:
		if v.records[w] == 0 {
			v.open[w] = it.Base
		}
		v.records[w] += it.Count
	default:
		v.sequence += it.Count
	}
	v.end, v.hash = it.End(), partlog.Position{Hash: it.HashBefore}.Advance(it.Item).Hash
}

func (v *simView) stable() int64 {
	stable := v.end
	for _, first := range v.open {
		stable = min(stable, first)
	}
	return stable
}

// refuses says why a broker would not take an item, or would store what the catalog has not decided.
func (v *simView) refuses(it fsm.Item, decided partlog.Outcome) string {
	w := it.Writer()
	_, isOpen := v.open[w]
	switch {
	case it.Base != v.end || v.end > 0 && it.HashBefore != v.hash:
		return fmt.Sprintf("the log ends at %d with hash %x", v.end, v.hash)
	case it.NextBefore.Sequence != v.sequence || it.Kind == partlog.Records && it.Sequence != v.sequence:
		return fmt.Sprintf("the applier's sequence is %d", v.sequence)
	case it.Kind == partlog.Records:
		return ""
	case v.outcomes[w] != partlog.Undecided:
		return "its transaction has a marker"
	case it.Kind == partlog.Marker && (!isOpen || it.Outcome != decided):
		return fmt.Sprintf("its transaction has %d records, and is %s", v.records[w], decided)
	case it.Kind == partlog.Transactional && it.Sequence != v.records[w]:
		return fmt.Sprintf("its transaction has %d records", v.records[w])
	}
	for other := range v.records {
		if _, isOpen := v.open[other]; other != w && other.Producer == w.Producer && (isOpen || other.Turn > w.Turn) {
			return fmt.Sprintf("its producer is at turn %d", other.Turn)
		}
	}
	return ""
}

func (l *simLedger) decide(w partlog.Writer, o partlog.Outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.decided[w] = o
}

// replayed takes an entry that a node has applied to its checkpoint.
func (l *simLedger) replayed(node int32, entry fsm.Applied, state *fsm.Group) {
	p := state.Partitions[simTransactionsTP]
	if p == nil {
		return
	}
	did := fmt.Sprint(p.End(), p.StableOffset(), p.OpenTransactions())
	for _, r := range entry.Results {
		did += fmt.Sprint(" ", r.Verdict, r.Code, r.BaseOffset, r.Transaction)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if state.Index <= l.index {
		if first := l.entries[state.Index]; first != did {
			l.w.faultf("entry %d gives %s on node %d, and gave %s before", state.Index, did, node, first)
		}
		return
	}
	l.index, l.entries[state.Index] = state.Index, did
	for _, r := range entry.Results {
		if r.Kind == fsm.KindTruncate && r.Verdict == fsm.Done {
			l.truncate(r.BaseOffset)
		}
		for _, it := range entry.Items {
			if it.Command == r.At && it.TP == simTransactionsTP {
				l.append(it)
			}
		}
	}
	if v := l.viewed(); p.NextOffset != v.end || p.StableOffset() != v.stable() || p.Sequence != v.sequence {
		l.w.faultf("after entry %d the partition has %s; a broker has end %d, stable offset %d, sequence %d", state.Index, did, v.end, v.stable(), v.sequence)
	}
}

func (l *simLedger) append(it fsm.Item) {
	v := l.viewed()
	if why := v.refuses(it, l.decided[it.Writer()]); why != "" {
		l.w.faultf("entry %d appends %s %+v, but %s", it.Command.Index, it.Kind, it.Header, why)
	}
	v.add(it)
	if it.StableAfter != v.stable() {
		l.w.faultf("behind offset %d the stable offset is %d, and is said to be %d", it.Base, v.stable(), it.StableAfter)
	}
	var numbers []uint64
	if it.Kind != partlog.Marker {
		var err error
		if numbers, err = simNumbers(it.Batch); err != nil {
			l.w.faultf("the batch at offset %d cannot be read: %v", it.Base, err)
		}
	}
	it.Batch = nil
	l.items = append(l.items, simItem{it, numbers})
}

func (l *simLedger) truncate(offset int64) {
	l.items = slices.DeleteFunc(l.items, func(it simItem) bool {
		if it.Base >= offset && it.Kind == partlog.Marker {
			l.w.count(func(c *simCounts) { c.MarkersTruncated++ })
		}
		return it.Base >= offset
	})
	l.current = nil
	l.w.count(func(c *simCounts) { c.Truncations++ })
}

// viewed returns the view of the whole log.
func (l *simLedger) viewed() *simView {
	if l.current == nil {
		l.current = &simView{open: map[partlog.Writer]int64{}, records: map[partlog.Writer]int32{}, outcomes: map[partlog.Writer]partlog.Outcome{}}
		for _, it := range l.items {
			l.current.add(it.Item)
		}
	}
	return l.current
}

// from returns the items from an offset on, and the last entry that the ledger has.
func (l *simLedger) from(offset int64) (items []simItem, index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := len(l.items)
	for i > 0 && l.items[i-1].Base >= offset {
		i--
	}
	return slices.Clone(l.items[i:]), l.index
}

// agrees returns an error unless a node's own state machine has this log, without an open transaction.
func (l *simLedger) agrees(p *fsm.Partition) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p == nil {
		return errors.New("it lacks the partition with transactions")
	}
	if v := l.viewed(); p.NextOffset != v.end || p.Hash != v.hash || p.StableOffset() != v.end || len(v.open) > 0 {
		return fmt.Errorf("it ends at %+v with open transactions %v; the log ends at %d with %v", p.End(), p.OpenTransactions(), v.end, v.open)
	}
	return nil
}

// check looks for every acknowledged record, and that a reader gets it if and only if it is committed.
func (l *simLedger) check(acked map[uint64]int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, at := l.viewed(), make(map[uint64]int64)
	for _, it := range l.items {
		w := it.Writer()
		if it.Kind == partlog.Transactional && v.outcomes[w] != l.decided[w] {
			l.w.faultf("transaction %+v is %s, and its marker says %s", w, l.decided[w], v.outcomes[w])
		}
		for i, number := range it.numbers {
			if old, twice := at[number]; twice {
				l.w.faultf("record %d is at offsets %d and %d", number, old, it.Base+int64(i))
			}
			at[number] = it.Base + int64(i)
			if _, isAcked := acked[number]; !isAcked && v.outcomes[w] == partlog.Commit {
				l.w.faultf("record %d is committed with transaction %+v, which it is no part of", number, w)
			}
		}
	}
	for number, offset := range acked {
		if got, ok := at[number]; !ok || got != offset {
			l.w.faultf("record %d was acknowledged at offset %d of the partition with transactions, and is not there", number, offset)
		}
	}
}
