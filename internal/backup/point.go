package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

const (
	// idlePointInterval is how often a point is stored without changes, so that an idle cluster does not look like a stopped backup.
	idlePointInterval = time.Hour
	// A broker receives a batch shortly after its commit, so reading a partition is tried several times.
	readAttempts   = 4
	readRetryDelay = 100 * time.Millisecond
	// overheadFactor leaves three quarters of a point's time for records, however many partitions it reads; see extendDeadline.
	overheadFactor = 4
)

// progress records how far the logs have been read. It takes effect once its object is stored.
type progress struct {
	state   *format.State
	rereads map[format.TP]reread
}

func (p progress) clone() progress {
	s := *p.state // its other maps are replaced, never modified
	s.Partitions = cloneMap(s.Partitions)
	s.UncommittedTxns = cloneMap(s.UncommittedTxns)
	return progress{&s, cloneMap(p.rereads)}
}

func cloneMap[K comparable, V any](m map[K]V) map[K]V {
	if m == nil {
		return make(map[K]V)
	}
	return maps.Clone(m)
}

// pointWriter does one round's work for generation g: it stores points until g has caught up with the cluster state c, or time is up.
type pointWriter struct {
	u *Uploader
	g *generation
	c *clusterState
	progress
	uploads uploadQueue

	deadline       time.Time      // when reading stops, so that a large topic does not delay the others
	overhead       time.Duration  // total duration of the reads that finished a partition
	throttledUntil time.Time      // when the rate limit allows the next read of the backlog
	timedOut       map[int32]bool // nodes on which a read timed out
	pointResult
}

type pointResult struct {
	hasMoreToRead bool  // the next point should follow at once
	missedRecords bool  // records that the point needs were deleted before they were read
	readErr       error // why a partition could not be read
	missedOffsets int64 // how many offsets retention deleted before they were read
}

// take reads the partitions and uploads their new batches. It returns an error if the store fails.
func (p *pointWriter) take(ctx context.Context) error {
	defer p.uploads.cancelAll()
	var deletedErr error
	todo := p.begin()
	p.g.failedTopics = make(map[uint64]bool)
	for attempt := 1; len(todo) > 0 && attempt <= readAttempts && !p.hasMoreToRead; attempt++ {
		if attempt > 1 && !watch.Pause(ctx, p.u.cfg.readRetryDelay) {
			return context.Cause(ctx)
		}
		var failed []format.TP
		for _, at := range todo {
			readErr, err := p.readPartition(ctx, at, attempt == readAttempts)
			if err != nil {
				return err
			}
			if readErr == nil {
				continue
			}
			readErr = fmt.Errorf("%s/%d: %w", p.state.Topics[at.Topic].Name, at.Partition, readErr)
			if errors.Is(readErr, errDeletedBeforeRead) {
				deletedErr = readErr
				continue
			}
			p.g.failedTopics[at.Topic] = p.g.failedTopics[at.Topic] || !errors.Is(readErr, errNoSource)
			failed = append(failed, at)
			p.readErr = readErr
		}
		todo = failed
		if len(failed) == 0 && !p.hasMoreToRead {
			p.readErr = nil
		}
	}
	p.readErr = cmp.Or(p.readErr, deletedErr)
	p.missedRecords = deletedErr != nil
	p.hasMoreToRead = p.hasMoreToRead || p.needsUncompactedRange() && p.readErr == nil && p.c.logsErr == nil
	if err := p.store(ctx); err != nil {
		return err
	}
	if err := p.uploads.await(0); err != nil {
		return err
	}
	p.g.recentPositions = nil
	return nil
}

// extendDeadline moves the deadline after a read that has finished a partition. Every partition with new records needs one such read, even
// for a single record. With a fixed deadline, thousands of partitions would use up the time, and the last ones would never be read.
func (p *pointWriter) extendDeadline(took time.Duration) {
	p.overhead += took
	p.deadline = p.deadline.Add(overheadFactor * took)
}

// begin loads the catalog and log ends into the state, and returns the partitions to read. Topics with the smallest backlog come
// first, and topics whose last read failed come last, so that neither a large nor a hanging topic delays the others.
func (p *pointWriter) begin() (todo []format.TP) {
	p.progress = p.g.progress.clone()
	s := p.c.State
	s.Partitions = p.state.Partitions
	s.UncommittedTxns = p.state.UncommittedTxns
	s.ShareOffsets = p.c.shareOffsets(p.state.ShareOffsets)
	p.state = &s
	maps.DeleteFunc(s.Partitions, func(at format.TP, _ format.Partition) bool { return s.Topics[at.Topic].Partitions == 0 })
	maps.DeleteFunc(p.rereads, func(at format.TP, _ reread) bool { return s.Topics[at.Topic].Partitions == 0 })
	backlog := make(map[uint64]int64)
	for id, t := range s.Topics {
		for n := range t.Partitions {
			at := format.TP{Topic: id, Partition: n}
			if left := p.beginPartition(at); left > 0 {
				todo = append(todo, at)
				backlog[id] = backlog[id] + left
			}
		}
	}
	for id := range p.g.purges.recentTopics() {
		backlog[id] = 0
	}
	for id, unread := range p.g.failedTopics {
		if unread {
			backlog[id] = math.MaxInt64
		}
	}
	slices.SortFunc(todo, func(a, b format.TP) int {
		return cmp.Or(cmp.Compare(backlog[a.Topic], backlog[b.Topic]), fsm.TP(a).Compare(fsm.TP(b)))
	})
	if p.g.backlogEnds == nil && p.g.firstCompleteNumber == 0 {
		p.g.backlogEnds = make(map[format.TP]int64)
		for _, at := range todo {
			p.g.backlogEnds[at] = s.Partitions[at].End
		}
	}
	return todo
}

// store sends what was read as the next object, unless nothing has changed.
func (p *pointWriter) store(ctx context.Context) error {
	p.resolveTransactions()
	g := p.g
	w := p.u.writer
	name := g.last.Next(p.c.readAt, p.state.Complete())
	h := &format.Header{Changes: p.state.ChangesSince(g.progress.state), WriterTag: p.u.notes.nextTag()}
	if h.IsEmpty() {
		h.UnchangedPoints = g.unchangedPoints + 1
		if !name.Complete || p.c.readAt.Sub(g.last.Time()).Abs() < idlePointInterval {
			g.progress.rereads = cloneMap(p.rereads)
			return w.Reset()
		}
	}
	if name.IsSnapshot() {
		h.Changes = p.state.ChangesSince(new(format.State))
	}
	object, err := w.Finish(name, h, g.headerCopy)
	if err != nil {
		return err
	}
	next := position{last: name, progress: p.clone(), unchangedPoints: h.UnchangedPoints}
	if next.headerCopy, err = h.Copy(name); err != nil {
		return err
	}
	if err := p.uploads.send(ctx, name, object); err != nil {
		return err
	}
	g.recentPositions = appendBounded(g.recentPositions, g.position, format.MaxInFlight)
	g.position = next
	if name.Number == 1 {
		g.firstPoint = name
	}
	if name.Complete && g.firstCompleteNumber == 0 {
		g.firstCompleteNumber = name.Number
		g.backlogEnds = nil
	}
	return w.Reset()
}

// trackTransaction updates UncommittedTxns for a batch or marker. stored means that the batch is uploaded.
func (p *pointWriter) trackTransaction(at format.TP, it partlog.Item, stored bool, status broker.TxnStatus) {
	w := it.Writer()
	key := format.Transaction{TP: at, Producer: w.Producer, Turn: w.Turn}
	s, tracked := p.state.UncommittedTxns[key]
	switch {
	case stored && status == broker.Committed:
		s = format.UncommittedTxn{End: it.End(), Outcome: byte(partlog.Commit)}
	case stored:
		s.End = it.End()
	case tracked && it.Outcome != partlog.Undecided:
		s.Outcome = byte(it.Outcome)
	default:
		return
	}
	p.state.UncommittedTxns[key] = s
	if p.c.committed(w, partlog.Outcome(s.Outcome)) {
		delete(p.state.UncommittedTxns, key)
	}
}

// resolveTransactions removes those UncommittedTxns that the catalog shows as committed, or whose records have been deleted.
func (p *pointWriter) resolveTransactions() {
	for key, s := range p.state.UncommittedTxns {
		part, known := p.state.Partitions[key.TP]
		w := partlog.Writer{Producer: key.Producer, Turn: key.Turn}
		switch {
		case !known, s.End <= part.Start, p.c.committed(w, partlog.Outcome(s.Outcome)):
			delete(p.state.UncommittedTxns, key)
		case s.Outcome == 0 && part.FullyStored && p.c.endedBefore(w):
			// The transaction has ended, but a rebuild of the replica has removed its marker. Its outcome is unknown, so reread the log.
			p.state.Partitions[key.TP] = p.restart(key.TP, part)
		}
	}
}
