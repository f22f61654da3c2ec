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
	// quietEvery is how often an unchanged point is stored, so that the store shows an idle cluster apart from a stopped backup.
	quietEvery = time.Hour
	// A broker gets a batch a moment after its commit, so a partition is tried several times.
	passes    = 4
	passEvery = 100 * time.Millisecond
	// overheadFactor leaves a point three quarters of its time for records, however many partitions it visits.
	overheadFactor = 4
)

// progress is how far the logs have been read. It takes effect once its object is stored.
type progress struct {
	state   *format.State
	rereads map[format.Place]reread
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

// point takes one restore point: it uploads objects until a generation matches c.
type point struct {
	u *Uploader
	g *generation
	c *clusterState
	progress
	flight flight

	until    time.Time      // deadline for reading, so that a large topic does not delay the others
	overhead time.Duration  // of the reads that finished a partition
	paced    time.Time      // when the backlog that was read is within its rate
	silent   map[int32]bool // nodes on which a read timed out
	result
}

// result is how a point went.
type result struct {
	unfinished bool  // the next one should follow at once
	overtaken  bool  // a log start has passed records that the point needs
	unread     error // why a partition could not be read
	unstored   int64 // offsets that retention deleted before they were read
}

// take reads the partitions and uploads their new batches. It returns an error if the store fails.
func (p *point) take(ctx context.Context) error {
	defer p.flight.abandon()
	var overtaken error
	todo := p.begin()
	p.g.unreadTopics = make(map[uint64]bool)
	for pass := 1; len(todo) > 0 && pass <= passes && !p.unfinished; pass++ {
		if pass > 1 && !watch.Pause(ctx, p.u.cfg.passEvery) {
			return context.Cause(ctx)
		}
		var again []format.Place
		for _, at := range todo {
			unread, err := p.readPartition(ctx, at, pass == passes)
			if err != nil {
				return err
			}
			if unread == nil {
				continue
			}
			if unread = fmt.Errorf("%s/%d: %w", p.state.Topics[at.Topic].Name, at.Partition, unread); errors.Is(unread, errOvertaken) {
				overtaken = unread
				continue
			}
			p.g.unreadTopics[at.Topic] = p.g.unreadTopics[at.Topic] || !errors.Is(unread, errNoSource)
			again, p.unread = append(again, at), unread
		}
		if todo = again; len(again) == 0 && !p.unfinished {
			p.unread = nil
		}
	}
	p.unread, p.overtaken = cmp.Or(p.unread, overtaken), overtaken != nil
	p.unfinished = p.unfinished || p.awaitsRange() && p.unread == nil && p.c.missing == nil
	if err := p.store(ctx); err != nil {
		return err
	}
	if err := p.flight.await(0); err != nil {
		return err
	}
	p.g.recent = nil
	return nil
}

// extend moves the deadline for a read that has finished a partition. Each written partition costs one, however little it got.
// With a fixed deadline, thousands of them would use up every point, and the last would never be read.
func (p *point) extend(took time.Duration) {
	p.overhead += took
	p.until = p.until.Add(overheadFactor * took)
}

// begin loads the catalog and log ends into the state, and returns the partitions to read. Topics with the smallest backlog come
// first and those that failed last time last, so that neither a large nor a hanging topic delays the others.
func (p *point) begin() (todo []format.Place) {
	p.progress = p.g.progress.clone()
	s := p.c.State
	s.Partitions, s.Skipped, s.ShareOffsets = p.state.Partitions, p.state.Skipped, p.c.shareOffsets(p.state.ShareOffsets)
	p.state = &s
	maps.DeleteFunc(s.Partitions, func(at format.Place, _ format.Partition) bool { return s.Topics[at.Topic].Partitions == 0 })
	maps.DeleteFunc(p.rereads, func(at format.Place, _ reread) bool { return s.Topics[at.Topic].Partitions == 0 })
	lacks := make(map[uint64]int64)
	for id, t := range s.Topics {
		for n := range t.Partitions {
			at := format.Place{Topic: id, Partition: n}
			if left := p.beginPartition(at); left > 0 {
				todo, lacks[id] = append(todo, at), lacks[id]+left
			}
		}
	}
	for id := range p.g.purges.recent() {
		lacks[id] = 0
	}
	for id, unread := range p.g.unreadTopics {
		if unread {
			lacks[id] = math.MaxInt64
		}
	}
	slices.SortFunc(todo, func(a, b format.Place) int {
		return cmp.Or(cmp.Compare(lacks[a.Topic], lacks[b.Topic]), fsm.TP(a).Compare(fsm.TP(b)))
	})
	if p.g.backlog == nil && p.g.complete == 0 {
		p.g.backlog = make(map[format.Place]int64)
		for _, at := range todo {
			p.g.backlog[at] = s.Partitions[at].End
		}
	}
	return todo
}

// store sends what was read as the next object, unless nothing has changed.
func (p *point) store(ctx context.Context) error {
	p.resolveSkipped()
	g, w := p.g, p.u.writer
	name := g.last.Next(p.c.at, p.state.Complete())
	h := &format.Header{Changes: p.state.Since(g.progress.state), WriterTag: p.u.book.ownTag()}
	if h.None() {
		if h.Quiet = g.quiet + 1; !name.Complete || p.c.at.Sub(g.last.Time()).Abs() < quietEvery {
			g.progress.rereads = cloneMap(p.rereads)
			return w.Reset()
		}
	}
	if name.Full() {
		h.Changes = p.state.Since(new(format.State))
	}
	object, err := w.Finish(name, h, g.copy)
	if err != nil {
		return err
	}
	next := position{last: name, progress: p.clone(), quiet: h.Quiet}
	if next.copy, err = h.Copy(name); err != nil {
		return err
	}
	if err := p.flight.send(ctx, name, object); err != nil {
		return err
	}
	if g.recent, g.position = with(g.recent, g.position, format.InFlight), next; name.Number == 1 {
		g.first = name
	}
	if name.Complete && g.complete == 0 {
		g.complete, g.backlog = name.Number, nil
	}
	return w.Reset()
}

// noteTransaction updates the uncommitted transactions (Skipped) for a batch or marker. stored means that the batch is uploaded.
func (p *point) noteTransaction(at format.Place, it partlog.Item, stored bool, status broker.TxnStatus) {
	w := it.Writer()
	key := format.Transaction{Place: at, Producer: w.Producer, Turn: w.Turn}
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
	if p.state.Skipped[key] = s; p.counts(w, s) {
		delete(p.state.Skipped, key)
	}
}

func (p *point) counts(w partlog.Writer, s format.Skipped) bool {
	return p.c.committed(w, partlog.Outcome(s.Outcome))
}

// resolveSkipped stops skipping the transactions whose commit the copy of the catalog has.
func (p *point) resolveSkipped() {
	for key, s := range p.state.Skipped {
		part, known := p.state.Partitions[key.Place]
		w := partlog.Writer{Producer: key.Producer, Turn: key.Turn}
		switch {
		case !known, s.End <= part.Start, p.counts(w, s):
			delete(p.state.Skipped, key)
		case s.Outcome == 0 && part.Whole && p.c.endedBefore(w):
			// The replica was rebuilt, and padding has replaced the marker. The outcome is unknown, so reread the log.
			p.state.Partitions[key.Place] = p.restart(key.Place, part)
		}
	}
}
