package apply

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/catchup"
	"lockstep/internal/replica/apply/logindex"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
)

// feeder reads one Raft group's committed log and dispatches its batches to the lanes. Only its goroutine changes machine.
type feeder struct {
	a   *Applier
	id  uint32
	log Log

	load     backlog.GroupLoad // the memory that this group's lanes use
	linger   groupLinger
	promises groupPromises

	sources catchup.Sources // for lanes that are behind

	// leaderApplied is the newest applied index that a leader reported. A lane needs it if the broker's log is longer
	// than what this node has read.
	leaderApplied watch.Value[leaderReport]
	leaderReports atomic.Uint64

	dispatchedIndex watch.Index // mirrors cursor, for waiters

	cache       checkpointCache
	checkpoints checkpointer
	spool       spooler
	suspension  suspension
	exceptions  exceptions

	mu          sync.Mutex // guards what follows; held while an entry is dispatched
	machine     *fsm.Group // nil until the first checkpoint is loaded
	cursor      uint64     // newest dispatched entry
	lanes       map[fsm.TP]laneInput
	afterUnlock afterUnlock
}

// afterUnlock is the work that waits until a feeder's mu is released.
type afterUnlock struct {
	callbacks        []func()
	closedPartitions []fsm.TP // their rows in bindings.db are deleted
}

// leaderReport is a leader's applied index; n counts the reports.
type leaderReport struct{ n, index uint64 }

func newFeeder(a *Applier, id uint32, log Log) *feeder {
	f := &feeder{a: a, id: id, log: log, checkpoints: checkpointer{requested: make(chan struct{}, 1), spacing: a.cfg.CheckpointSpacing, deleting: make(map[uint64]uint64)},
		lanes: make(map[fsm.TP]laneInput)}
	f.sources = catchup.Sources{Log: log, Index: logindex.New(a.cfg.DataDir), LogReads: backlog.NewReads(a.brokerUp), SpoolReads: backlog.NewReads(a.brokerUp)}
	f.renewReader()
	return f
}

func (f *feeder) noteLeaderApplied(index uint64) {
	f.leaderApplied.Set(leaderReport{n: f.leaderReports.Add(1), index: index})
}

// now returns the current moment, for hasReadUpTo.
func (f *feeder) now() repair.Moment {
	return repair.Moment{At: time.Now(), Reports: f.leaderApplied.Get().n}
}

// hasReadUpTo reports whether this node is sure to have read every entry that was committed before a moment. A leader
// must have reported its applied index twice since, and no report of an earlier leader can still be in transit. f.mu is
// held.
func (f *feeder) hasReadUpTo(m repair.Moment) bool {
	leader := f.leaderApplied.Get()
	return leader.n >= m.Reports+2 && time.Since(m.At) >= f.a.after.excess && f.cursor >= max(leader.index, f.log.Applied().Get())
}

// run dispatches entries until ctx ends. An unreadable entry stops the applier, because entries must not be skipped.
func (f *feeder) run(ctx context.Context) {
	defer f.stopLanes()
	// Raft restores the checkpoint before it applies the first entry.
	if _, err := f.log.Applied().Wait(ctx, 1); err != nil {
		return
	}
	idle := time.NewTimer(f.a.after.idle)
	defer idle.Stop()
	armed := true
	for ctx.Err() == nil {
		_, suspensionChanged := f.log.Suspended().Changed()
		if f.mustSuspend() {
			f.suspend(ctx)
			continue
		}
		applied, grown := f.log.Applied().Changed()
		_, moved := f.log.SnapshotsInstalled().Changed()
		if err := f.follow(ctx, applied); err != nil {
			f.a.log.Error("cannot follow the raft log: this node stops applying", "group", f.id, "error", err)
			f.a.cancel(fmt.Errorf("follow Raft group %d: %w", f.id, err))
			return
		}
		if over, limit := f.overLimit(); over && f.checkpoints.needsPending(limit) {
			f.a.flusher.nudge() // it requests a checkpoint and flushes at once
		}
		if f.checkpoints.hasNewEntries() && !armed {
			idle.Reset(f.a.after.idle * f.checkpoints.idleFactor())
			armed = true
		}
		select {
		case <-grown:
		case <-moved:
		case <-suspensionChanged:
		case <-idle.C: // checkpoint a quiet Raft group too
			armed = false
			f.addPending()
		case <-f.checkpoints.requested:
			f.addPending()
		case <-ctx.Done():
		}
	}
}

// follow dispatches the entries up to applied. After a leader's snapshot it continues from the new checkpoint.
func (f *feeder) follow(ctx context.Context, applied uint64) error {
	for ctx.Err() == nil && !f.mustSuspend() {
		if err := f.loadCheckpointIfNew(); err != nil {
			return err
		}
		if f.cursor >= applied {
			return nil
		}
		err := f.dispatchEntry(f.cursor + 1)
		if err == nil {
			continue
		}
		if !f.log.Gone(err) {
			return err
		}
		// The log was trimmed: a leader's snapshot replaced the checkpoint.
		before := f.cursor
		if aerr := f.loadCheckpoint(); aerr != nil {
			return aerr
		}
		if f.cursor == before {
			return err
		}
	}
	return nil
}

func (f *feeder) stopLanes() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.lanes {
		l.cancel(ErrClosed)
	}
	f.sources.Index.Reset(math.MaxUint64)
}

// dispatchEntry applies the entry at index and hands its items to the lanes. Only this method
// and loadCheckpoint change cursor.
func (f *feeder) dispatchEntry(index uint64) error {
	failpoint.Hit(failpoint.DispatchBefore)
	data, err := f.log.Entry(index)
	if f.mustSuspend() { // the entry may have been replaced since the state machine applied it
		return nil
	}
	if err != nil {
		return fmt.Errorf("read entry %d: %w", index, err)
	}
	f.mu.Lock()
	if data != nil {
		applied, err := f.machine.Apply(index, data)
		if err != nil {
			f.mu.Unlock()
			return err
		}
		f.dispatch(applied, len(data))
		f.sources.Index.Add(data, applied)
	}
	f.setCursor(index)
	f.unlock()
	f.dispatchedIndex.Set(index)
	failpoint.Hit(failpoint.DispatchAfter)
	if index%lingerEntries == 0 && f.mayLinger() {
		f.linger.hurry()
	}
	f.boundIndex()
	if data != nil && f.checkpoints.addBytes(len(data)) {
		f.addPending()
	}
	return nil
}

// setCursor is called with f.mu held.
func (f *feeder) setCursor(index uint64) {
	f.cursor = index
	f.promises.cursor.Store(index)
}

// unlock releases mu, then runs the callbacks, which may take any lock.
func (f *feeder) unlock() {
	due := f.afterUnlock.callbacks
	closed := f.afterUnlock.closedPartitions
	f.afterUnlock.callbacks = nil
	f.afterUnlock.closedPartitions = nil
	for _, tp := range closed {
		f.sources.Index.Remove(tp)
	}
	f.mu.Unlock()
	for _, fn := range due {
		fn()
	}
	if len(closed) == 0 {
		return
	}
	// One write for all, because a topic may have very many partitions. A crash before it leaves stale rows, which are harmless:
	// topic ids are never reused.
	if err := f.a.notes.Forget(closed); err != nil {
		f.a.log.Error("cannot delete the stored state of deleted partitions: check the disk of data_dir", "error", err)
	}
}

// boundIndex trims the index along with the Raft log, and moves it to a file when it exceeds its memory limit.
func (f *feeder) boundIndex() {
	f.sources.Index.Trim(f.log.First())
	if err := f.sources.Index.Spill(); err != nil {
		f.a.log.Error("cannot write the index of the raft log, which stays in memory: check the disk of data_dir", "group", f.id, "error", err)
	}
}

// dispatch hands batches and markers to their lanes, in order with the commands that create (open), truncate and delete
// (close) partitions. f.mu is held.
func (f *feeder) dispatch(a fsm.Applied, entryBytes int) {
	items := a.Items
	for i := range a.Results {
		r := &a.Results[i]
		f.dispatchCommand(r.At.Index, r)
		for ; len(items) > 0 && items[0].Command == r.At; items = items[1:] {
			f.lanes[items[0].TP].push(backlog.Committed(&items[0]), entryBytes)
		}
	}
	if f.machine.Catalog != nil {
		f.followCatalog(a.Results)
	}
}

// dispatchCommand applies a command to the broker's topics and the lanes. f.mu is held.
func (f *feeder) dispatchCommand(index uint64, r *fsm.Result) {
	switch {
	case (r.Kind == fsm.KindOpen || r.Kind == fsm.KindOpenAdopted) && r.Verdict == fsm.Done:
		f.a.topics.NoteOpened(r.Open)
		for _, tp := range r.Partitions {
			f.addLane(newLane(f, tp, r.Open, index, nil), false)
		}
	case r.Kind == fsm.KindConfig && r.Verdict == fsm.Done && r.Open != nil:
		f.a.topics.NoteOpened(r.Open)
	case r.Kind == fsm.KindReserveOffsets, r.Kind == fsm.KindSkipOffsets:
		f.noteGaps(r.Partitions)
	case r.Kind == fsm.KindClose && r.Verdict == fsm.Done:
		for _, tp := range r.Partitions {
			f.removeLane(tp)
		}
		f.deleteTopic(r.Closed.Close, index)
	case r.Kind == fsm.KindLogStart && r.Verdict == fsm.Done:
		if l, ok := f.lanes[r.TP]; ok {
			l.raiseLogStart(r.BaseOffset)
		}
	case r.Kind == fsm.KindTruncate && r.Verdict == fsm.Done:
		f.truncate(index, r)
	}
}

// followCatalog deletes and creates the broker's topics after an entry of the catalog's Raft log. f.mu is held.
func (f *feeder) followCatalog(results []fsm.Result) {
	applied := func(kinds ...fsm.Kind) bool {
		return slices.ContainsFunc(results, func(r fsm.Result) bool { return r.Verdict == fsm.Done && slices.Contains(kinds, r.Kind) })
	}
	if applied(fsm.KindTopicClosed) {
		f.a.topics.RemoveNewlyDeleted(f.suspension.reader, f.machine.Catalog)
	}
	if applied(fsm.KindTopicOpened, fsm.KindTopicConfigured, fsm.KindPlaceGroup) {
		f.a.topics.CreateCatalogTopics(f.machine.Catalog)
	}
}

// noteGaps tells the topic keeper of the fillers that will follow, so that no client gets one. f.mu is held.
func (f *feeder) noteGaps(partitions []fsm.TP) {
	for _, tp := range partitions {
		if o := f.machine.Topics[tp.Topic]; o != nil {
			f.a.topics.NoteOpened(o)
		}
	}
}

func (f *feeder) addLane(l *lane, inCheckpoint bool) {
	f.lanes[l.tp] = laneInput{l}
	f.a.startLane(l, inCheckpoint)
}

func (f *feeder) removeLane(tp fsm.TP) {
	delete(f.lanes, tp)
	f.a.dropLane(tp)
	f.a.flusher.nudge()
	f.afterUnlock.closedPartitions = append(f.afterUnlock.closedPartitions, tp)
}

// truncate removes the end of a partition's log. f.mu is held.
func (f *feeder) truncate(index uint64, r *fsm.Result) {
	l, ok := f.lanes[r.TP]
	if !ok {
		return
	}
	c := backlog.Truncation{Index: index, Offset: r.BaseOffset, Nth: r.At.Nth, Hash: r.Truncated.Hash, Known: true, Sequence: r.Truncated.Sequence}
	// Persist first: after a restart the truncation must be known before the broker gets later batches.
	stored, _ := f.a.notes.Truncations.Get(r.TP)
	if all, changed := stored.With(c); changed {
		if err := f.a.notes.Truncations.Put(r.TP, all); err != nil {
			f.a.log.Error("cannot store a truncation: check the disk of data_dir", "error", err)
		}
	}
	gone, why := l.truncate(c)
	f.a.log.Warn("truncated the partition at a batch that all brokers reject: its producer gets an error, and later batches must be retried",
		"topic", l.name, "partition", r.TP.Partition, "group", f.id, "offset", r.BaseOffset)
	f.a.countPath(PathTruncate)
	f.afterUnlock.callbacks = append(f.afterUnlock.callbacks, func() { gone.notify(why) })
}
