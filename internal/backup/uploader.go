package backup

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/sys/watch"
)

// Config are the settings of an Uploader.
type Config struct {
	Self           int32
	Interval, Keep time.Duration
	BytesPerSecond int64 // of a full copy, and of reading back; 0: no limit for a full copy
	// Store is the store.ID, which changes with backup.to. Directory is false for a bucket.
	Store     string
	Directory bool
	// Reports returns the backup status of each running node that has a broker.
	Reports func() map[int32]Report
	Logger  hclog.Logger

	objectBytes int // smaller in tests
	passEvery   time.Duration
}

const (
	// storeTimeout bounds one step that needs the store, and clusterTimeout one that needs the leaders.
	storeTimeout   = 5 * time.Minute
	clusterTimeout = 5 * time.Second
	// longestRound bounds the reading for one point, and the pause after an incomplete one.
	longestRound = 10 * time.Second
	// lookEvery is how often a node checks whether it has become the uploader.
	lookEvery = time.Second
	// catchUpEvery is the pause while there is more to read.
	catchUpEvery = 50 * time.Millisecond
)

// Uploader takes restore points while this node is the chosen uploader, and stands by otherwise.
type Uploader struct {
	cfg     Config
	log     hclog.Logger
	archive *archive.Archive
	cluster Cluster
	book    notebook
	keeper  keeper

	// These belong to the goroutine of run. The uploads that it waits for may read session.
	session          *session
	writer           *format.Writer
	starts           map[fsm.TP]int64 // the log starts that were last read; without zeros
	cloneSuspectedAt time.Time        // since when all members seem to run on copied data_dirs

	wake                chan struct{} // capacity 1
	begun               atomic.Int64  // counts the rounds
	fullDue, listingDue atomic.Bool
	outcome             watch.Value[outcome]
	uploaded, readBack  atomic.Int64 // bytes

	reporting sync.Mutex // held while report is changed
	report    watch.Value[Report]

	stop func()
}

// New returns an Uploader that does nothing until Open.
func New(cfg Config, a *archive.Archive, c Cluster) *Uploader {
	cfg.objectBytes, cfg.passEvery = cmp.Or(cfg.objectBytes, format.ObjectBytes), cmp.Or(cfg.passEvery, passEvery)
	u := &Uploader{cfg: cfg, log: cfg.Logger, archive: a, cluster: c, wake: make(chan struct{}, 1), stop: func() {}}
	u.keeper.u, u.book.tag.Writer = u, format.NewID()
	u.report.Set(Report{IntervalMs: cfg.Interval.Milliseconds(), KeepMs: cfg.Keep.Milliseconds(), Key: a.Keys.ID()})
	return u
}

// Open starts the Uploader.
func (u *Uploader) Open() {
	if u.cfg.Interval == 0 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { u.run(ctx) })
	wg.Go(func() { u.keeper.run(ctx) })
	u.stop = func() {
		cancel()
		wg.Wait()
	}
}

// Close returns when all goroutines have ended.
func (u *Uploader) Close() { u.stop() }

func (u *Uploader) run(ctx context.Context) {
	var due, failing, probed time.Time
	for {
		reports := u.cfg.Reports()
		uploader := monitor.Uploader(reports)
		u.noteOthers(uploader, reports)
		pause := lookEvery
		if began := time.Now(); uploader != u.cfg.Self {
			u.stepDown()
			if due, failing = (time.Time{}), (time.Time{}); began.Sub(probed) > probeEvery || u.Report().Unreached != "" && began.Sub(probed) > longestRound {
				u.probe(ctx)
				probed = began
			}
		} else if !began.Before(due) {
			before := u.outcome.Get()
			o := u.round(ctx)
			due, failing = began.Add(u.pauseAfter(before, o)), u.stillFailing(failing, began, o)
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

// stepDown frees the memory of an uploader.
func (u *Uploader) stepDown() {
	u.fullDue.Store(false)
	if u.session, u.writer, u.starts = nil, nil, nil; u.keeper.given.Get() != nil {
		u.keeper.give(nil)
	}
}

// stillFailing returns when the store began to fail, and hands over after giveUpAfter, unless this node is freeing space.
func (u *Uploader) stillFailing(since, began time.Time, o outcome) time.Time {
	switch {
	case o.failed == nil:
		return time.Time{}
	case since.IsZero():
		since = began
	}
	if time.Since(since) < giveUpAfter || u.keeper.freeing.Load() {
		return since
	}
	u.giveUp(o.failed)
	return time.Time{}
}

func (u *Uploader) pauseAfter(before, o outcome) time.Duration {
	switch {
	case o.failed == nil && (o.unfinished || o.overtaken && !before.overtaken || u.listingDue.Load()):
		return 0
	case o.complete:
		return u.cfg.Interval
	}
	return min(u.cfg.Interval, longestRound/2)
}
