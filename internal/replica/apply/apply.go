package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/brokerdisk"
	"lockstep/internal/replica/apply/loading"
	"lockstep/internal/replica/apply/notes"
	"lockstep/internal/replica/apply/spool"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/throttle"
	"lockstep/internal/segment/staging"
	"lockstep/internal/sys/watch"
)

// Config of an Applier. Sizes that are zero get their defaults.
type Config struct {
	Broker Broker
	Topics *topics.Keeper // the caller opens it before the applier, and with the applier's Context
	Notes  *notes.Tables  // the caller opens them before the applier, and closes them after it
	// CopySession returns one of CopySessions connections for batches copied from peers.
	CopySession func(ctx context.Context, n int) (Session, error)
	// Refills throttles appends from the Raft log to a broker that has lost data.
	Refills *throttle.Gate
	// Segments writes new replicas as segment files.
	Segments *staging.Area

	DataDir    string // has the spool
	LaneBytes  int64  // memory limit of a partition's append queue (default 4 MiB)
	GroupBytes int64  // memory limit of all append queues of a Raft group together (default 64 MiB)

	// LogDirs are the broker's log directories as this node sees them. Acknowledged batches are durable after the next flush of
	// their file systems or, without directories, after TrustAfter (default 1m).
	LogDirs    []string
	TrustAfter time.Duration
	// CheckpointSpacing is the distance between two candidate checkpoints, in bytes of Raft log (default 4 MiB).
	CheckpointSpacing int64
	// OthersDurable reports whether a majority of the other nodes' brokers has a Raft group's entries on disk up to an index. Only
	// then may this node trim entries that its own broker does not have yet. One goroutine calls it, and it must not block.
	OthersDurable func(group uint32, index uint64) bool
	// AnotherDurable is OthersDurable for any one of the other brokers. It is called in the same way.
	AnotherDurable func(group uint32, index uint64) bool
	// LagsAsFollower reports whether the broker is falling behind in a Raft group that another node leads. A follower's lag does
	// not slow the producers, so a full Raft log is then trimmed as if the broker were down. It is called like OthersDurable.
	LagsAsFollower func(group uint32) bool
	// Awaited reports whether the other nodes retain a Raft group's log for this broker, as in a cluster with a witness. This node
	// then never trims entries that its broker is missing. It is called like OthersDurable.
	Awaited func(group uint32) bool
	// SpoolLimit returns the size limit of a Raft group's spool, given its current size. It is called like OthersDurable.
	SpoolLimit func(held int64) int64
	// Away reports whether other nodes host a partition, and this one does not. Any goroutine may call it.
	Away func(fsm.TP) bool
	// Transactions says whether the broker passed the test of transactions (package examine). nil: transactions are turned off.
	Transactions *watch.Value[broker.TransactionSupport]

	Logger hclog.Logger
}

const (
	defaultLaneBytes  = 4 << 20
	defaultGroupBytes = 64 << 20

	defaultCheckpointSpacing = 4 << 20
	crowdedLaneBytes         = 256 << 10 // limit of a lane while its group is over GroupBytes

	// excessAfter is how long the broker's log may be longer than the committed log before the partition is
	// quarantined. It exceeds the time that a message from an earlier leader can be in transit.
	excessAfter = 2 * time.Second
)

// Applier writes the committed logs to the local broker. Any goroutine may call its methods after Open.
type Applier struct {
	// AwaitDecision returns nil if the broker has the decision of a commit marker that ends at an offset, or else what to wait for
	// (decisions.Writer). Set it before Open. Any goroutine may call it. nil: no marker waits.
	AwaitDecision func(w partlog.Writer, tp fsm.TP, end int64) <-chan struct{}

	cfg Config
	log hclog.Logger

	topics *topics.Keeper
	notes  *notes.Tables

	// Set by Open.
	fetcher  Fetcher
	scrubber *repair.Scrubber
	loader   *loading.Loader

	flusher *flusher
	counts  counts
	lost    lostRanges

	ctx    context.Context
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup

	feeders map[uint32]*feeder // fixed after Open
	changes watch.Index        // grows with state changes of lanes
	after   delays

	life sync.Mutex // held by Open and Close

	mu    sync.RWMutex               // guards lanes
	lanes map[uint64]map[int32]*lane // by topic id and partition
}

// delays are excessAfter, idleAfter and loadStallTimeout, which tests shorten.
type delays struct{ excess, idle, load time.Duration }

// New returns an applier that does nothing until Open.
func New(cfg Config) *Applier {
	cfg.LaneBytes = cmp.Or(cfg.LaneBytes, defaultLaneBytes)
	cfg.GroupBytes = cmp.Or(cfg.GroupBytes, defaultGroupBytes)
	cfg.TrustAfter = cmp.Or(cfg.TrustAfter, brokerdisk.TrustAfter())
	cfg.CheckpointSpacing = cmp.Or(cfg.CheckpointSpacing, defaultCheckpointSpacing)
	a := &Applier{cfg: cfg, log: cfg.Logger.Named("apply"), feeders: make(map[uint32]*feeder), lanes: make(map[uint64]map[int32]*lane),
		topics: cfg.Topics, notes: cfg.Notes, after: delays{excess: excessAfter, idle: idleAfter, load: loadStallTimeout}}
	a.flusher = newFlusher(a)
	a.ctx, a.cancel = context.WithCancelCause(context.Background())
	return a
}

// Open starts to follow the Raft logs. It is called once. The methods that are about partitions must not be called before it.
func (a *Applier) Open(logs map[uint32]Log, fetcher Fetcher, scrubber *repair.Scrubber) (err error) {
	a.life.Lock()
	defer a.life.Unlock()
	if a.ctx.Err() != nil {
		return fmt.Errorf("open the applier: %w", context.Cause(a.ctx))
	}
	a.fetcher = fetcher
	a.scrubber = scrubber
	a.loader = loading.Start(a.ctx, loading.Config{Area: a.cfg.Segments, Topics: a.topics, Need: a.copyNeed, StallTimeout: a.after.load, Logger: a.log})
	for id, l := range logs {
		f := newFeeder(a, id, l)
		f.spool.Spool, err = spool.Open(filepath.Join(a.cfg.DataDir, "spool", fmt.Sprint("group-", id)))
		if err != nil {
			return err
		}
		f.sources.Spool = f.spool.Spool
		a.feeders[id] = f
	}
	for _, f := range a.feeders {
		a.wg.Go(func() { f.run(a.ctx) })
	}
	a.wg.Go(func() { a.flusher.run(a.ctx) })
	return nil
}

// Close stops all goroutines and waits for them. Waiters get ErrClosed. It may be called more than once.
func (a *Applier) Close() {
	a.mu.Lock()
	a.cancel(ErrClosed)
	a.mu.Unlock()
	a.life.Lock()
	defer a.life.Unlock()
	a.wg.Wait()
	if a.loader != nil {
		a.loader.Wait()
	}
}

// bump wakes the goroutines that wait on Changes.
func (a *Applier) bump() { a.changes.Set(a.counts.changes.Add(1)) }

// Changes grows whenever a partition becomes ready or stops being ready. A result of Ready is valid until then.
func (a *Applier) Changes() *watch.Index { return &a.changes }

func (a *Applier) lane(tp fsm.TP) *lane {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.lanes[tp.Topic][tp.Partition]
}

func (a *Applier) allLanes() (all []*lane) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	for _, ofTopic := range a.lanes {
		all = slices.AppendSeq(all, maps.Values(ofTopic))
	}
	return all
}

func (a *Applier) putLane(l *lane) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.lanes[l.tp.Topic] == nil {
		a.lanes[l.tp.Topic] = make(map[int32]*lane)
	}
	a.lanes[l.tp.Topic][l.tp.Partition] = l
}

// Ready reports whether the local broker serves the partition and holds everything below offset
// required.
func (a *Applier) Ready(tp fsm.TP, required int64) bool {
	l := a.lane(tp)
	return l != nil && l.ready(required)
}

// Served returns the local broker's verified log end offset for a partition, and whether this node serves the partition.
func (a *Applier) Served(tp fsm.TP) (end int64, serves bool) {
	if l := a.lane(tp); l != nil {
		return repairLane{l}.ServedEnd()
	}
	return 0, false
}

// WhenVisible calls fn once: when the local broker serves the partition and has everything below offset end, or with
// the error that prevents it. If this node has not yet applied the entry that creates the partition, it waits for that.
// fn may run on any goroutine, also the caller's, so it must not block.
func (a *Applier) WhenVisible(tp fsm.TP, end int64, fn func(error)) {
	a.await(tp, waiter{end: end, fn: fn})
}

// WhenBatchVisible is WhenVisible for one batch, which ends at offset end and was committed at position at of the Raft log. It
// does not wait for the broker if the batch is promised. If the batch is truncated, fn gets a TruncationError, even if another batch
// has its offsets now. If a leader's snapshot replaced the entries that may hold a truncation, fn gets ErrSkipped.
func (a *Applier) WhenBatchVisible(tp fsm.TP, end int64, at fsm.LogPosition, fn func(error)) {
	a.await(tp, waiter{end: end, at: at, fn: fn, takesPromise: true})
}

func (a *Applier) await(tp fsm.TP, w waiter) {
	fn := w.fn
	if l := a.lane(tp); l != nil {
		l.whenVisible(w)
		return
	}
	a.mu.RLock()
	if a.ctx.Err() != nil {
		a.mu.RUnlock()
		fn(ErrClosed)
		return
	}
	a.wg.Add(1) // under mu, because Close cancels ctx under it before it waits
	a.mu.RUnlock()
	behind := false
	targets := make(map[*feeder]uint64, len(a.feeders))
	for _, f := range a.feeders {
		targets[f] = f.log.Applied().Get()
		behind = behind || f.dispatchedIndex.Get() < targets[f]
	}
	await := func() {
		defer a.wg.Done()
		for f, index := range targets {
			if _, err := f.dispatchedIndex.Wait(a.ctx, index); err != nil {
				fn(ErrClosed)
				return
			}
		}
		if l := a.lane(tp); l != nil {
			l.whenVisible(w)
		} else {
			fn(ErrNotOpen)
		}
	}
	if behind {
		go await()
	} else {
		await()
	}
}

// NoteLeaderApplied reports the commit index of a leader whose leadership was just confirmed. If the broker's log is
// longer than the committed log up to that index, another program has written to it.
func (a *Applier) NoteLeaderApplied(group uint32, commitIndex uint64) {
	if f := a.feeders[group]; f != nil {
		f.noteLeaderApplied(commitIndex)
	}
}

// Context ends with Close, or when the applier cannot continue, for example because this build cannot read a log entry. Err then
// returns the reason, and the node must stop. The components that the applier calls use it too, so that none ends before it.
func (a *Applier) Context() context.Context { return a.ctx }

// Err returns why the applier stopped, nil while it runs.
func (a *Applier) Err() error {
	if err := context.Cause(a.ctx); err != nil && !errors.Is(err, ErrClosed) {
		return err
	}
	return nil
}

func (a *Applier) startLane(l *lane, inCheckpoint bool) {
	p := &pipe{l: l, inCheckpoint: inCheckpoint, oldRefusal: l.refusal.saved != nil}
	l.f.exceptions.add(l)
	a.putLane(l)
	a.wg.Go((&worker{l: l, p: p, retries: retries{backoff: minBackoff}}).run)
}

// dropLane is called with the feeder's mu held.
func (a *Applier) dropLane(tp fsm.TP) {
	a.mu.Lock()
	l := a.lanes[tp.Topic][tp.Partition]
	delete(a.lanes[tp.Topic], tp.Partition)
	if len(a.lanes[tp.Topic]) == 0 {
		delete(a.lanes, tp.Topic)
	}
	a.mu.Unlock()
	if l != nil {
		l.unlistForGood()
		l.cancel(ErrClosed)
	}
	a.fetcher.ForgetLogStart(tp)
}
