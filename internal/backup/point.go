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
	// overheadFactor ensures that three quarters of a point's time remain for records, however many partitions it reads; see extend.
	overheadFactor = 4
)

// progress records how far the logs have been read. It takes effect once its object is stored.
type progress struct {
	state   *format.State
	rereads map[format.TP]reread
}

func (p progress) clone() progress {
	s := *p.state // its other maps are replaced, never modified
	s.Partitions, s.Skipped = cloneMap(s.Partitions), cloneMap(s.Skipped)
	return progress{&s, cloneMap(p.rereads)}
}

func cloneMap[K comparable, V any](m map[K]V) map[K]V {
	if m == nil {
		return make(map[K]V)
	}
	return maps.Clone(m)
}

// pointWriter takes one restore point: it uploads objects until generation g has caught up with the cluster state c.
type pointWriter struct {
	u *Uploader
	g *generation
	c *clusterState
	progress
	uploads uploadQueue

	deadline       time.Time      // for reading, so that a large topic does not delay the others
	overhead       time.Duration  // total duration of the reads that finished a partition
	throttledUntil time.Time      // when the rate limit allows the next read of the backlog
	timedOut       map[int32]bool // nodes on which a read timed out
	pointResult
}

type pointResult struct {
	unfinished    bool  // more remains to be read, so the next point should follow at once
	deletedUnread bool  // records that the point needs were deleted before they were read
	readErr       error // why a partition could not be read
	unstored      int64 // offsets that retention deleted before they were read
}

// take reads the partitions and uploads their new batches. It returns an error if the store fails.
func (p *pointWriter) take(ctx context.Context) error {
	defer p.uploads.cancelAll()
	var deletedErr error
	todo := p.begin()
	p.g.unreadTopics = make(map[uint64]bool)
	for attempt := 1; len(todo) > 0 && attempt <= readAttempts && !p.unfinished; attempt++ {
		if attempt > 1 && !watch.Pause(ctx, p.u.cfg.readRetryDelay) {
			return context.Cause(ctx)
		}
		var again []format.TP
		for _, at := range todo {
			readErr, err := p.readPartition(ctx, at, attempt == readAttempts)
			if err != nil {
				return err
			}
			if readErr == nil {
				continue
			}
			readErr = fmt.Errorf("%s/%d: %w", p.state.Topics[at.Topic].Name, at.Partition, readErr)
			if errors.Is(readErr, errDeletedUnread) {
				deletedErr = readErr
				continue
			}
			p.g.unreadTopics[at.Topic] = p.g.unreadTopics[at.Topic] || !errors.Is(readErr, errNoSource)
			again, p.readErr = append(again, at), readErr
		}
		if todo = again; len(again) == 0 && !p.unfinished {
			p.readErr = nil
		}
	}
	p.readErr, p.deletedUnread = cmp.Or(p.readErr, deletedErr), deletedErr != nil
	p.unfinished = p.unfinished || p.needsUncompactedRange() && p.readErr == nil && p.c.logsErr == nil
	if err := p.store(ctx); err != nil {
		return err
	}
	if err := p.uploads.await(0); err != nil {
		return err
	}
	p.g.recent = nil
	return nil
}

// extend moves the deadline after a read that has finished a partition. Every partition with new records needs one such read, even
// for a single record. With a fixed deadline, thousands of partitions would use up the time, and the last ones would never be read.
func (p *pointWriter) extend(took time.Duration) {
	p.overhead += took
	p.deadline = p.deadline.Add(overheadFactor * took)
}

// begin loads the catalog and log ends into the state, and returns the partitions to read. Topics with the smallest backlog come
// first, and topics whose last read failed come last, so that neither a large nor a hanging topic delays the others.
func (p *pointWriter) begin() (todo []format.TP) {
	p.progress = p.g.progress.clone()
	s := p.c.State
	s.Partitions, s.Skipped, s.ShareOffsets = p.state.Partitions, p.state.Skipped, p.c.shareOffsets(p.state.ShareOffsets)
	p.state = &s
	maps.DeleteFunc(s.Partitions, func(at format.TP, _ format.Partition) bool { return s.Topics[at.Topic].Partitions == 0 })
	maps.DeleteFunc(p.rereads, func(at format.TP, _ reread) bool { return s.Topics[at.Topic].Partitions == 0 })
	backlog := make(map[uint64]int64)
	for id, t := range s.Topics {
		for n := range t.Partitions {
			at := format.TP{Topic: id, Partition: n}
			if left := p.beginPartition(at); left > 0 {
				todo, backlog[id] = append(todo, at), backlog[id]+left
			}
		}
	}
	for id := range p.g.purges.recent() {
		backlog[id] = 0
	}
	for id, unread := range p.g.unreadTopics {
		if unread {
			backlog[id] = math.MaxInt64
		}
	}
	slices.SortFunc(todo, func(a, b format.TP) int {
		return cmp.Or(cmp.Compare(backlog[a.Topic], backlog[b.Topic]), fsm.TP(a).Compare(fsm.TP(b)))
	})
	if p.g.backlog == nil && p.g.firstComplete == 0 {
		p.g.backlog = make(map[format.TP]int64)
		for _, at := range todo {
			p.g.backlog[at] = s.Partitions[at].End
		}
	}
	return todo
}

// store sends what was read as the next object, unless nothing has changed.
func (p *pointWriter) store(ctx context.Context) error {
	p.resolveSkipped()
	g, w := p.g, p.u.writer
	name := g.last.Next(p.c.at, p.state.Complete())
	h := &format.Header{Changes: p.state.Since(g.progress.state), WriterTag: p.u.notes.ownTag()}
	if h.IsEmpty() {
		if h.Unchanged = g.unchanged + 1; !name.Complete || p.c.at.Sub(g.last.Time()).Abs() < idlePointInterval {
			g.progress.rereads = cloneMap(p.rereads)
			return w.Reset()
		}
	}
	if name.IsSnapshot() {
		h.Changes = p.state.Since(new(format.State))
	}
	object, err := w.Finish(name, h, g.headerCopy)
	if err != nil {
		return err
	}
	next := position{last: name, progress: p.clone(), unchanged: h.Unchanged}
	if next.headerCopy, err = h.Copy(name); err != nil {
		return err
	}
	if err := p.uploads.send(ctx, name, object); err != nil {
		return err
	}
	if g.recent, g.position = appendBounded(g.recent, g.position, format.MaxInFlight), next; name.Number == 1 {
		g.first = name
	}
	if name.Complete && g.firstComplete == 0 {
		g.firstComplete, g.backlog = name.Number, nil
	}
	return w.Reset()
}

// trackTransaction updates the uncommitted transactions (Skipped) for a batch or marker. stored means that the batch is uploaded.
func (p *pointWriter) trackTransaction(at format.TP, it partlog.Item, stored bool, status broker.TxnStatus) {
	w := it.Writer()
	key := format.Transaction{TP: at, Producer: w.Producer, Turn: w.Turn}
	s, skipped := p.state.Skipped[key]
	switch {
	case stored && status == broker.Committed:
		s = format.Skipped{End: it.End(), Outcome: byte(partlog.Commit)}
	case stored:
		s.End = it.End()
	case skipped && it.Outcome != partlog.Undecided:
		s.Outcome = byte(it.Outcome)
	default:
		return
	}
	if p.state.Skipped[key] = s; p.isCommitted(w, s) {
		delete(p.state.Skipped, key)
	}
}

func (p *pointWriter) isCommitted(w partlog.Writer, s format.Skipped) bool {
	return p.c.committed(w, partlog.Outcome(s.Outcome))
}

// resolveSkipped removes the transactions from Skipped that are committed according to the copy of the catalog.
func (p *pointWriter) resolveSkipped() {
	for key, s := range p.state.Skipped {
		part, known := p.state.Partitions[key.TP]
		w := partlog.Writer{Producer: key.Producer, Turn: key.Turn}
		switch {
		case !known, s.End <= part.Start, p.isCommitted(w, s):
			delete(p.state.Skipped, key)
		case s.Outcome == 0 && part.FullyStored && p.c.endedBefore(w):
			// The replica was rebuilt, and padding has replaced the marker. The outcome is unknown, so reread the log.
			p.state.Partitions[key.TP] = p.restart(key.TP, part)
		}
	}
}
