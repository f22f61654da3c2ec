package backup

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/watch"
)

// Config holds the settings of an Uploader.
type Config struct {
	Self           int32
	Interval, Keep time.Duration
	BytesPerSecond int64 // limits full copies and verification; if 0, only verification is limited, by readBackRate
	// StoreID is the store.ID, which changes with backup.to. IsDirectory is false for a bucket.
	StoreID     string
	IsDirectory bool
	Exclude     []string // backup.exclude, for the report
	// Reports returns the backup status of each running node that has a broker.
	Reports func() map[int32]Report
	Logger  hclog.Logger

	objectBytes    int // smaller in tests
	readRetryDelay time.Duration
}

const (
	// storeTimeout limits one step that uses the store, and clusterTimeout one that asks the Raft leaders.
	storeTimeout   = 5 * time.Minute
	clusterTimeout = 5 * time.Second
	// maxRoundTime limits how long one point reads, and the pause after an incomplete point.
	maxRoundTime = 10 * time.Second
	// roleCheckInterval is how often a node checks whether it has become the uploader.
	roleCheckInterval = time.Second
	// catchUpPause is the pause between rounds while there is more to read.
	catchUpPause = 50 * time.Millisecond
)

// Uploader takes restore points while this node is the chosen uploader, and stands by otherwise.
type Uploader struct {
	cfg        Config
	log        hclog.Logger
	archive    *archive.Archive
	cluster    Cluster
	notes      notesCache
	maintainer maintainer

	// Only the goroutine of uploadLoop uses these fields, except that the uploads which it waits for may read session.
	session          *session
	writer           *format.Writer
	logStarts        map[fsm.TP]int64 // the log start offsets that were last read; zeros are omitted
	cloneSuspectedAt time.Time        // since when all members seem to run on copied data_dirs

	wake                         chan struct{} // capacity 1
	rounds                       atomic.Int64  // the number of rounds that have begun
	fullDue, listingDue          atomic.Bool
	outcome                      watch.Value[outcome]
	uploadedBytes, readBackBytes atomic.Int64

	reportMu sync.Mutex // held while report is changed
	report   watch.Value[Report]
}

// New returns an Uploader that does nothing until Run.
func New(cfg Config, a *archive.Archive, c Cluster) *Uploader {
	cfg.objectBytes = cmp.Or(cfg.objectBytes, format.ObjectBytes)
	cfg.readRetryDelay = cmp.Or(cfg.readRetryDelay, readRetryDelay)
	u := &Uploader{cfg: cfg, log: cfg.Logger, archive: a, cluster: c, wake: make(chan struct{}, 1)}
	u.maintainer.u = u
	u.notes.tag.UploaderID = format.NewID()
	u.report.Set(Report{IntervalMs: cfg.Interval.Milliseconds(), KeepMs: cfg.Keep.Milliseconds(), Key: a.KeyID(),
		Excluded: announce.ExcludedTopics{Patterns: slices.Sorted(slices.Values(cfg.Exclude))}})
	if a.KeyID() == "" {
		u.updateReport(func(r *Report) { r.Turn = lastTurn })
	}
	return u
}

// lastTurn lets every node with a usable backup upload before this one.
const lastTurn = 1 << 32

// Run takes restore points and maintains the store until ctx ends. It returns at once if there is no interval.
func (u *Uploader) Run(ctx context.Context) {
	if u.cfg.Interval == 0 {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { u.uploadLoop(ctx) })
	wg.Go(func() { u.maintainer.run(ctx) })
	wg.Wait()
}

func (u *Uploader) uploadLoop(ctx context.Context) {
	var nextRoundAt, failingSince, probedAt time.Time
	for {
		reports := u.cfg.Reports()
		uploader := announce.Uploader(reports)
		u.mergeReports(uploader, reports)
		pause := roleCheckInterval
		began := time.Now()
		if uploader != u.cfg.Self {
			u.stepDown()
			nextRoundAt = time.Time{}
			failingSince = time.Time{}
			if began.Sub(probedAt) > probeEvery || u.Report().Unreached != "" && began.Sub(probedAt) > maxRoundTime {
				u.probe(ctx)
				probedAt = began
			}
		} else if !began.Before(nextRoundAt) {
			previous := u.outcome.Get()
			o := u.round(ctx)
			nextRoundAt = began.Add(u.pauseAfter(previous, o))
			failingSince = u.trackFailure(failingSince, began, o)
		}
		if !nextRoundAt.IsZero() {
			pause = max(catchUpPause, min(pause, time.Until(nextRoundAt)))
		}
		select {
		case <-time.After(pause):
		case <-u.wake:
			nextRoundAt = time.Time{}
		case <-ctx.Done():
			return
		}
	}
}

// stepDown frees the state that only the active uploader needs.
func (u *Uploader) stepDown() {
	u.fullDue.Store(false)
	u.session = nil
	u.writer = nil
	u.logStarts = nil
	if u.maintainer.listing.Get() != nil {
		u.maintainer.listing.Set(nil)
	}
}

// trackFailure returns the time at which the store began to fail, or zero. After giveUpAfter it lets another node take over,
// unless the maintainer is about to delete a generation, which may free space in a full store.
func (u *Uploader) trackFailure(since, began time.Time, o outcome) time.Time {
	switch {
	case o.storeErr == nil:
		return time.Time{}
	case since.IsZero():
		since = began
	}
	if time.Since(since) < giveUpAfter || u.maintainer.deletionPending.Load() {
		return since
	}
	u.giveUp(o.storeErr)
	return time.Time{}
}

func (u *Uploader) pauseAfter(previous, o outcome) time.Duration {
	switch {
	case o.storeErr == nil && (o.hasMoreToRead || o.missedRecords && !previous.missedRecords || u.listingDue.Load()):
		return 0
	case o.complete:
		return u.cfg.Interval
	}
	return min(u.cfg.Interval, maxRoundTime/2)
}
