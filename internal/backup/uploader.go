// Package backup writes the continuous backup. One node, the uploader, takes a point every few seconds: a
// copy of the catalog, and the batches that the brokers have got since the last one.
//
// Nothing here is in the replicated state, and nothing there waits for it. The brokers are the queue, so a
// store that hangs costs no memory and holds up no producer. Two uploaders at once do no harm.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/monitor"
	"lockstep/internal/watch"
)

// Report is what a node announces.
type Report = monitor.BackupReport

// Config are the settings of an Uploader.
type Config struct {
	Self           int32
	Interval, Keep time.Duration
	BytesPerSecond int64 // of a full copy; 0: no limit
	// Reports returns those of the nodes that are up, with a broker.
	Reports func() map[int32]Report
	Logger  hclog.Logger

	objectBytes int // smaller in tests
	passEvery   time.Duration
}

const (
	// storeTimeout bounds one step that needs the store, and captureTimeout one that needs the leaders.
	storeTimeout   = 5 * time.Minute
	captureTimeout = 5 * time.Second
	// longestRound bounds the reading for one capture, and the pause after one that was not complete.
	longestRound = 10 * time.Second
	// lookEvery is how often a node looks whether it has become the uploader.
	lookEvery = time.Second
	// catchUpEvery is the pause while there is more to read.
	catchUpEvery = 50 * time.Millisecond
)

// Uploader takes points while this node is the one that should.
type Uploader struct {
	cfg     Config
	log     hclog.Logger
	archive *archive.Archive
	cluster Cluster

	session *session // both belong to the goroutine of run
	writer  *format.Writer

	wake     chan struct{} // capacity 1
	tidyDue  chan string   // capacity 1: the cluster's folder
	begun    atomic.Int64  // counts the rounds
	fullDue  atomic.Bool
	outcome  watch.Value[outcome]
	written  watch.Value[[]format.Name]       // the last object of each generation that goes on
	broken   watch.Value[[]format.Generation] // those of them that have lost an object
	uploaded atomic.Int64

	mu     sync.Mutex
	report Report

	stop func()
}

// outcome is how a round went.
type outcome struct {
	round    int64
	point    format.Name // complete; its Number is 0 if the round has none
	complete bool        // also without a point, if there are no topics
	copying  bool        // a full copy is not finished
	failed   error       // of the store
	result
}

// New returns an Uploader that does nothing until Open.
func New(cfg Config, a *archive.Archive, c Cluster) *Uploader {
	cfg.objectBytes, cfg.passEvery = cmp.Or(cfg.objectBytes, objectBytes), cmp.Or(cfg.passEvery, passEvery)
	return &Uploader{cfg: cfg, log: cfg.Logger, archive: a, cluster: c, wake: make(chan struct{}, 1), tidyDue: make(chan string, 1),
		report: Report{IntervalMs: cfg.Interval.Milliseconds(), KeepMs: cfg.Keep.Milliseconds()}, stop: func() {}}
}

// Open starts the Uploader.
func (u *Uploader) Open() {
	if u.cfg.Interval == 0 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { u.run(ctx) })
	wg.Go(func() { u.tidyLoop(ctx) })
	u.stop = func() {
		cancel()
		wg.Wait()
	}
}

// Close returns when all goroutines have ended.
func (u *Uploader) Close() { u.stop() }

// Report returns what this node announces. Any goroutine.
func (u *Uploader) Report() Report {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.report
}

func (u *Uploader) update(change func(*Report)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	change(&u.report)
}

func (u *Uploader) run(ctx context.Context) {
	var due, tidied time.Time
	for {
		reports := u.cfg.Reports()
		uploader := monitor.Uploader(reports)
		u.noteOthers(uploader, reports)
		pause := lookEvery
		if uploader != u.cfg.Self {
			u.session, u.writer, due, tidied = nil, nil, time.Time{}, time.Time{}
		} else if began := time.Now(); !began.Before(due) {
			o := u.round(ctx)
			due = began.Add(u.pauseAfter(o))
			if u.session != nil && o.failed == nil && (time.Since(tidied) > min(time.Hour, u.cfg.Keep/4) || o.point.Number > 0 && u.Report().OldestMs == 0) {
				select {
				case u.tidyDue <- u.session.folder:
					tidied = began
				default:
				}
			}
		}
		if !due.IsZero() {
			pause = max(catchUpEvery, min(pause, time.Until(due)))
		}
		select {
		case <-time.After(pause):
		case <-u.wake:
			due = time.Time{}
		case <-ctx.Done():
			return
		}
	}
}

func (u *Uploader) pauseAfter(o outcome) time.Duration {
	switch {
	case o.failed == nil && o.unfinished:
		return 0
	case o.complete:
		return u.cfg.Interval
	}
	return min(u.cfg.Interval, longestRound/2)
}

// noteOthers keeps what the uploader has said, so that the age of the last point is known without it.
func (u *Uploader) noteOthers(uploader int32, reports map[int32]Report) {
	u.update(func(r *Report) {
		if r.Uploading = uploader == u.cfg.Self; !r.Uploading {
			r.Problem, r.Undeleted, r.Copying = "", "", false
		}
		if other := reports[uploader]; !r.Uploading && other.CompleteMs != 0 {
			r.CompleteMs, r.OldestMs = other.CompleteMs, other.OldestMs
		}
		for _, other := range reports {
			r.CompleteMs, r.Generation = cmp.Or(r.CompleteMs, other.CompleteMs), max(r.Generation, other.Generation)
		}
	})
}

// round takes one capture, and brings the generations to it.
func (u *Uploader) round(ctx context.Context) (o outcome) {
	o.round = u.begun.Add(1)
	asking, cancel := context.WithTimeout(ctx, captureTimeout)
	c, err := takeCapture(asking, u.cluster)
	if cancel(); err != nil {
		o.unread = err
	} else if o.failed = u.takePoints(ctx, c, &o); o.failed != nil {
		u.writer = nil // the store may still read its bytes
	}
	problem := ""
	if err := cmp.Or(o.failed, o.unread); err != nil && ctx.Err() == nil {
		problem = err.Error()
	}
	u.update(func(r *Report) {
		if problem != "" && r.Problem == "" {
			u.log.Warn("the backup has no new complete point", "error", problem)
		}
		r.Problem, r.Copying, r.Unstored = problem, o.copying, r.Unstored+o.unstored
		if o.complete {
			r.CompleteMs = c.at.UnixMilli()
		}
	})
	u.outcome.Set(o)
	return o
}

func (u *Uploader) takePoints(ctx context.Context, c *capture, o *outcome) (err error) {
	// While this node was cut off, another may have begun a generation. A restore would prefer that.
	if known := u.Report().Generation; u.session == nil || u.session.folder != c.Folder || u.session.newest < known {
		if u.session, err = u.resume(ctx, c.Folder); err != nil {
			return err
		}
		u.session.newest = max(u.session.newest, known)
	}
	if u.writer == nil {
		if u.writer, err = format.NewWriter(u.archive.Keys); err != nil {
			return err
		}
	}
	s, full := u.session, u.fullDue.Swap(false)
	if len(s.writing) == 0 && len(c.State.Topics) == 0 { // a new cluster, which may be there to restore another
		o.complete = true
		return nil
	}
	u.choose(s, c, full)
	defer u.noteWritten()
	length := max(time.Second, min(u.cfg.Interval, longestRound))
	until := time.Now().Add(length)
	for i, g := range slices.Clone(s.writing) {
		if least := time.Now().Add(length / 4); until.Before(least) { // a full copy goes on under any load
			until = least
		}
		p := &point{u: u, g: g, c: c, until: until, silent: make(map[int32]bool)}
		if err := p.take(ctx); err != nil {
			return fmt.Errorf("store a point: %w", err)
		}
		o.unfinished, o.copying = o.unfinished || p.unfinished, g.complete == 0
		if i == 0 {
			o.unstored, o.unread = p.unstored, cmp.Or(p.unread, c.missing)
		}
		if g.last.Complete {
			o.point, o.complete, o.unread, s.writing = g.last, true, nil, s.writing[i:]
		}
	}
	return nil
}

func (u *Uploader) noteWritten() {
	var names []format.Name
	for _, g := range u.session.writing {
		if g.last.Number > 0 {
			names = append(names, g.last)
			u.update(func(r *Report) { r.Generation = max(r.Generation, g.last.Generation.Number) })
		}
	}
	u.written.Set(names)
}

func (u *Uploader) put(ctx context.Context, name format.Name, object []byte) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	err := u.archive.Store.Put(ctx, name.String(), object)
	if err == nil {
		u.uploaded.Add(int64(len(object)))
	}
	return err
}

// tidyLoop is apart, because deleting a generation takes longer than many points.
func (u *Uploader) tidyLoop(ctx context.Context) {
	for {
		select {
		case folder := <-u.tidyDue:
			problem := ""
			if err := u.tidy(ctx, folder); err != nil && !errors.Is(err, context.Canceled) {
				problem = err.Error()
			}
			u.update(func(r *Report) { r.Undeleted = problem })
		case <-ctx.Done():
			return
		}
	}
}
