package decisions

import (
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
	"lockstep/internal/sys/watch"
)

// maxUnwritten bounds the producers that are remembered while the broker takes no write. The markers of later ones store their
// decisions, as they do for transactions that the catalog has forgotten.
const maxUnwritten = 10_000

// inbox is what the catalog's state machine and the applier share with the Writer. Neither of them waits for the broker here.
type inbox struct {
	mu sync.Mutex // taken after the catalog's lock; no other lock is taken with it

	news
	known  map[int64]turns // the committed turns that are stored, or will be
	stored map[int64]turns // those that the broker has
	since  time.Time       // the beginning of the broker's run for which stored holds
	asked  map[partlog.Writer]bool
	// mayHaveMissed says that the catalog may have commits that were never noted, because it was replaced or the inbox was full.
	mayHaveMissed bool
	failing       bool

	hasNews, hasAsked chan struct{}
	writes            watch.Index
}

// news is what the next write adds to the table.
type news struct {
	producers map[int64]*producer
	offsets   map[offsetKey]bool
	markers   map[markerKey]markerEnd
}

type markerKey struct {
	producer int64
	tp       fsm.TP
}

type markerEnd struct {
	turn int16
	end  int64
}

func newNews() news {
	return news{make(map[int64]*producer), make(map[offsetKey]bool), make(map[markerKey]markerEnd)}
}

// NoteCommits takes the prepared commits from the catalog. The state machine calls it under its lock, after each entry that decides
// a transaction, and after a snapshot has replaced the state. A follower's catalog may forget a commit before its marker is due.
func (w *Writer) NoteCommits(g *fsm.Group, replaced bool) {
	in := &w.inbox
	in.mu.Lock()
	defer in.mu.Unlock()

	isFull := in.failing && len(in.known)-len(in.stored) >= maxUnwritten
	in.mayHaveMissed = in.mayHaveMissed || replaced || isFull
	if !isFull {
		in.notePrepared(g.Catalog)
	}
	if ids, _ := g.Catalog.Transactions.Count(); ids > 0 && (replaced || len(in.producers) > 0) {
		watch.Signal(in.hasNews)
	}
}

// notePrepared is called with the catalog's lock and in.mu.
func (in *inbox) notePrepared(c *fsm.Catalog) {
	for t := range c.Transactions.Uncompleted() {
		if t.Outcome == partlog.Commit && !in.known[t.Current.Producer].has(t.Current.Turn) {
			in.noteCommit(c, t)
		}
	}
}

func (in *inbox) noteCommit(c *fsm.Catalog, t *txnids.TransactionalID) {
	p := in.add(t.Current.Writer)
	p.ID = t.Name
	for _, tp := range t.Partitions {
		if c.HasPartition(tp) {
			p.await(c.TopicName(tp.Topic), tp, marker{Turn: t.Current.Turn, Number: t.Current.Number})
		}
	}

	for group, tp := range t.StagedPartitions() {
		in.offsets[offsetKey{group, c.TopicName(tp.Topic), tp.Partition}] = true
		if !slices.Contains(p.Groups, group) {
			p.Groups = append(p.Groups, group)
		}
	}
}

// add notes a committed turn, and returns the news of its producer. in.mu is held.
func (in *inbox) add(w partlog.Writer) *producer {
	p := in.producers[w.Producer]
	if p == nil {
		p = new(producer)
		in.producers[w.Producer] = p
	}
	p.Committed = p.Committed.with(w.Turn)
	in.known[w.Producer] = in.known[w.Producer].with(w.Turn)
	return p
}

// AwaitDecision returns nil if the commit marker of a transaction may be written. Otherwise the caller asks again when the channel is
// closed. The marker ends at the offset end. It does not block, and any goroutine may call it.
func (w *Writer) AwaitDecision(of partlog.Writer, tp fsm.TP, end int64) <-chan struct{} {
	since, _ := w.node.BrokerUp()
	in := &w.inbox
	in.mu.Lock()
	defer in.mu.Unlock()

	switch {
	case !in.since.Equal(since):
		watch.Signal(in.hasNews)
	case in.stored[of.Producer].has(of.Turn):
		in.markers[markerKey{of.Producer, tp}] = markerEnd{of.Turn, end}
		return nil
	case !in.known[of.Producer].has(of.Turn):
		in.asked[of] = true
		watch.Signal(in.hasAsked)
	}
	_, written := in.writes.Changed()
	return written
}

func (in *inbox) askedNow() []partlog.Writer {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Collect(maps.Keys(in.asked))
}

// noteUnlisted takes the markers themselves as decisions. The catalog has been current since they were seen, so it has applied each
// decision, or has lost it with a quorum.
func (in *inbox) noteUnlisted(asked []partlog.Writer) {
	in.mu.Lock()
	defer in.mu.Unlock()

	for _, w := range asked {
		delete(in.asked, w)
		if !in.known[w.Producer].has(w.Turn) {
			p := in.add(w)
			p.Unlisted = p.Unlisted.with(w.Turn)
			watch.Signal(in.hasNews)
		}
	}
}

// take empties the inbox. The caller holds the catalog's lock, so it has every decision whose offsets that catalog shows.
func (in *inbox) take(c *fsm.Catalog) (n news, mayHaveMissed bool) {
	in.mu.Lock()
	defer in.mu.Unlock()

	if in.mayHaveMissed {
		in.notePrepared(c)
	}
	n = in.news
	mayHaveMissed = in.mayHaveMissed
	in.news = newNews()
	in.mayHaveMissed = false
	return n, mayHaveMissed
}

// noteStored opens the way for the markers of some producers, during the broker's run that began at since. A nil row is deleted.
func (in *inbox) noteStored(rows map[int64]*producer, since time.Time) {
	in.mu.Lock()
	defer in.mu.Unlock()

	in.failing = false
	in.since = since
	for id, p := range rows {
		delete(in.stored, id)
		delete(in.known, id)
		if p != nil {
			in.stored[id] = p.Committed
			in.known[id] = p.Committed
		}
		if next := in.producers[id]; next != nil {
			in.known[id] = in.known[id].union(next.Committed)
		}
	}
	in.writes.Set(in.writes.Get() + 1)
}

// noteUnknownContent closes the way for all markers, because the broker may have lost rows.
func (in *inbox) noteUnknownContent() {
	in.mu.Lock()
	defer in.mu.Unlock()

	in.failing = true
	in.mayHaveMissed = true
	clear(in.stored)
	if len(in.known) > 0 {
		watch.Signal(in.hasNews)
	}
}
