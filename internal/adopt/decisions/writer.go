package decisions

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/sys/coalesce"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

const (
	// writeWithin bounds the time without progress in one write, which may begin by reading the table.
	writeWithin = time.Minute
	// firstPause after a failed write doubles up to longestPause.
	firstPause   = 10 * time.Millisecond
	longestPause = 500 * time.Millisecond
	// warnAfter is how long a running broker may refuse writes before status shows it. A starting broker does so for a moment.
	warnAfter = 10 * time.Second
)

var (
	// errNoCatalog and errBrokerDown have findings of their own.
	errNoCatalog  = errors.New("this node's catalog may be out of date")
	errBrokerDown = errors.New("the broker does not respond")
)

// Node is what a Writer reads. Any goroutine may call its methods.
type Node interface {
	// ReadCatalog calls f with this node's copy of the catalog's Raft group.
	ReadCatalog(f func(*fsm.Group))
	// CatalogCurrent waits until that copy has every acknowledged change.
	CatalogCurrent(ctx context.Context) error
	// ReadGroups calls f with each Raft group whose partitions the broker is to have.
	ReadGroups(f func(*fsm.Group))
	// Served returns the end of the broker's log, and whether that log is a correct prefix of the partition.
	Served(tp fsm.TP) (end int64, serves bool)
	// BrokerTopic returns the id of the broker's copy of a topic.
	BrokerTopic(topic uint64) (uuid [16]byte, exists bool)
	// BrokerUp returns whether the broker responds, and since when.
	BrokerUp() (since time.Time, up bool)
}

// Writer keeps the Table on the local broker. Any goroutine may call its methods.
type Writer struct {
	node  Node
	log   hclog.Logger
	admin *broker.Admin
	inbox inbox

	// Concurrent commits share a write. An item says whether all stored offsets are to be compared with the catalog.
	writes coalesce.Queue[bool, struct{}]
	ctx    context.Context // of the writes
	cancel context.CancelFunc

	mu   sync.Mutex // guards copy, and is held during a write; taken before the catalog's lock
	copy brokerCopy

	failure watch.Value[failure]
}

type failure struct {
	since time.Time
	err   error
}

// NewWriter returns a Writer that has not connected yet.
func NewWriter(node Node, toBroker broker.Config, log hclog.Logger) *Writer {
	w := &Writer{node: node, log: log, admin: broker.NewAdmin(toBroker), copy: newBrokerCopy()}
	w.inbox = inbox{news: newNews(), known: make(map[int64]turns), stored: make(map[int64]turns), asked: make(map[partlog.Writer]bool),
		mayHaveMissed: true, hasNews: make(chan struct{}, 1), hasAsked: make(chan struct{}, 1)}
	w.writes.Send = w.write
	w.ctx, w.cancel = context.WithCancel(context.Background())
	return w
}

// Close closes the connections. Run must have returned.
func (w *Writer) Close() error {
	w.cancel()
	w.writes.Wait()
	return w.admin.Close()
}

// Run returns when the context ends.
func (w *Writer) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { w.answerMarkers(ctx) })
	loops.Go(func() { w.keepSweeping(ctx) })
	defer loops.Wait()

	for range watch.Each(ctx, w.inbox.hasNews) {
		for range watch.Retries(ctx, firstPause, longestPause) {
			if w.StoreCommits(ctx) == nil {
				break
			}
		}
	}
}

// answerMarkers handles the markers whose decisions were not noted. Either the catalog is behind the partition's Raft group and will
// note them, or it has passed them unseen. The catalog never waits for a broker, so this wait cannot deadlock.
func (w *Writer) answerMarkers(ctx context.Context) {
	for range watch.Each(ctx, w.inbox.hasAsked) {
		asked := w.inbox.askedNow()
		for range watch.Retries(ctx, firstPause, longestPause) {
			if w.node.CatalogCurrent(ctx) == nil {
				w.inbox.noteUnlisted(asked)
				break
			}
		}
	}
}

// StoreCommits returns when the broker has every commit that this node's catalog had applied before the call.
func (w *Writer) StoreCommits(ctx context.Context) error {
	_, err := w.writes.Do(ctx, false, coalesce.Traits{})
	return err
}

// Store is StoreCommits, and also brings the stored offsets up to date. Offsets that were read from the catalog before the call may
// then be given to the broker's coordinator. They are neither ahead of their transactions' output, nor newer than the table.
func (w *Writer) Store(ctx context.Context) error {
	if _, err := w.writes.Do(ctx, true, coalesce.Traits{}); err != nil {
		return fmt.Errorf("store the decisions of transactions: %w", err)
	}
	return nil
}

func (w *Writer) noteFailure(err error) {
	was := w.failure.Get()
	switch {
	case err == nil, errors.Is(err, errNoCatalog), errors.Is(err, errBrokerDown):
		if was.err != nil {
			w.failure.Set(failure{})
		}
	case was.err == nil:
		w.log.Debug("cannot store the decisions of transactions on the broker yet", "error", err)
		w.failure.Set(failure{time.Now(), err})
	default:
		w.failure.Set(failure{was.since, err})
	}
}

// Findings are for status.
func (w *Writer) Findings() []finding.Finding {
	f := w.failure.Get()
	if f.err == nil || time.Since(f.since) < warnAfter {
		return nil
	}
	return []finding.Finding{finding.New(finding.BrokerCannotGoAlone,
		"its broker does not store the decisions of transactions, so it gets no commit markers and no committed offsets: %v", f.err)}
}
