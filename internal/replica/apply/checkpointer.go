package apply

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
)

// maxPending is the maximum number of pending checkpoints, each of which is as large as the Raft group's state. When there are
// more, every second one is dropped, and new ones are spaced further apart.
const maxPending = 8

// maxSpacing keeps the distance between pending checkpoints from overflowing in a long copy.
const maxSpacing = 1 << 40

// stateFactor times the size of a state is the minimum number of log bytes between two pending checkpoints. Otherwise encoding
// states would cost more than applying entries.
const stateFactor = 4

// A Raft log over its size limit gets a new pending checkpoint after every limit/limitShare bytes.
const limitShare = 16

// idleAfter is the time after which a pending checkpoint is made even if few entries came.
const idleAfter = 5 * time.Second

// warnAgainAfter is the minimum interval between two warnings that the checkpoint has passed entries that the broker is missing.
const warnAgainAfter = time.Minute

// pendingCheckpoint is a snapshot of the feeder. It becomes the checkpoint once the broker has its batches on disk.
type pendingCheckpoint struct {
	index uint64
	state []byte // nil marks the current checkpoint, whose batches may not be durable on the broker yet

	// Set by the flusher.
	applied       time.Time // when the broker was found to hold every entry; zero: not yet
	invalidations uint64    // the feeder's invalidations at that time
	flushes       uint64    // flushes begun by that time
	// copies are the partitions that are still being copied, with the broker's log end offset at that time. Their batches go to
	// the spool instead of the broker.
	copies map[fsm.TP]int64
}

// checkpointer advances a Raft group's checkpoint. The feeder resumes at the checkpoint after a restart, and the Raft log may be
// trimmed up to it. A pending checkpoint is first applied, which means that the broker has acknowledged its batches, and then
// durable, which means that they are on disk. Pending checkpoints reach both stages in index order.
type checkpointer struct {
	// blocker is the lane that blocks the oldest unapplied pending checkpoint, whose index is blockedAt.
	blocker       atomic.Pointer[lane]
	blockedAt     atomic.Uint64
	invalidations atomic.Uint64 // grows when the broker may have lost applied batches
	requested     chan struct{} // the flusher requests a pending checkpoint; capacity 1

	pendingMu  sync.Mutex // guards what follows; locked after the feeder's mu
	pending    []*pendingCheckpoint
	spacing    int64  // bytes of entries between two pending checkpoints
	newBytes   int64  // bytes of entries after the newest one
	newestSize int64  // of the newest one's state
	durable    uint64 // the broker has every entry up to it on disk; 0: unknown

	warnedAt time.Time // time of the newest warning from forceCheckpoint; only the flusher uses it

	deleting map[uint64]uint64 // topics that are being deleted, with the entry that closed them; guarded by the feeder's mu
}

// addBytes notes n more bytes of entries, and reports whether a pending checkpoint is due.
func (c *checkpointer) addBytes(n int) bool {
	c.pendingMu.Lock()
	defer c.pendingMu.Unlock()
	c.newBytes += int64(n)
	return c.newBytes >= max(c.spacing, stateFactor*c.newestSize)
}

// needsPending reports whether a Raft log that is over its size limit needs another pending checkpoint. It does if there is none,
// or if many entries have followed the newest. More frequent checkpoints would only displace each other. With less frequent ones,
// the log would still be over its limit when the newest becomes durable.
func (c *checkpointer) needsPending(limit int64) bool {
	c.pendingMu.Lock()
	defer c.pendingMu.Unlock()
	last := len(c.pending) - 1
	none := last < 0 || c.pending[last].state == nil
	return c.newBytes > 0 && (none || c.newBytes >= max(limit/limitShare, min(stateFactor*c.newestSize, limit/2)))
}

// hasNewEntries reports whether an entry was applied after the newest pending checkpoint.
func (c *checkpointer) hasNewEntries() bool {
	c.pendingMu.Lock()
	defer c.pendingMu.Unlock()
	return c.newBytes > 0
}

// restart drops the pending checkpoints after loading a checkpoint at index, whose batches the broker may be missing.
func (c *checkpointer) restart(index uint64, spacing int64) {
	c.pendingMu.Lock()
	defer c.pendingMu.Unlock()
	c.pending = []*pendingCheckpoint{{index: index}}
	c.spacing = spacing
	c.newBytes = 0
	c.durable = 0
}

// markIncomplete resets the durable index to unknown, because the broker is missing batches below the checkpoint.
func (f *feeder) markIncomplete() {
	f.checkpoints.pendingMu.Lock()
	f.checkpoints.durable = 0
	itself := &pendingCheckpoint{index: f.cache.checkpointIndex.Load()}
	if len(f.checkpoints.pending) == 0 || f.checkpoints.pending[0].state != nil {
		f.checkpoints.pending = slices.Insert(f.checkpoints.pending, 0, itself)
	} else if f.checkpoints.pending[0].index < itself.index {
		f.checkpoints.pending[0] = itself
	}
	f.checkpoints.pendingMu.Unlock()
	f.a.flusher.nudge()
}

// addPending snapshots the state as a pending checkpoint. Only the feeder's goroutine, which owns the state, calls it.
func (f *feeder) addPending() {
	if !f.checkpoints.hasNewEntries() {
		return
	}
	c := &pendingCheckpoint{index: f.machine.Index, state: f.machine.Encode()}
	f.checkpoints.pendingMu.Lock()
	f.checkpoints.pending = append(f.checkpoints.pending, c)
	f.checkpoints.newBytes = 0
	f.checkpoints.newestSize = int64(len(c.state))
	if len(f.checkpoints.pending) > f.checkpoints.pendingLimit() {
		f.checkpoints.thin()
		f.checkpoints.spacing = min(2*f.checkpoints.spacing, maxSpacing)
	}
	f.checkpoints.pendingMu.Unlock()
	f.a.flusher.nudge()
}

// thin removes every second pending checkpoint, but keeps the newest and the oldest. The oldest is applied first, so if it were
// dropped each time, a slow broker would never reach any. The current checkpoint, which heads the list until it is durable, does
// not count as the oldest. pendingMu is held.
func (c *checkpointer) thin() {
	first := 0
	if c.pending[0].state == nil {
		first = 1
	}
	kept := slices.Clone(c.pending[:first+1])
	for i := first + 1; i < len(c.pending); i++ {
		if (len(c.pending)-i)%2 == 1 {
			kept = append(kept, c.pending[i])
		}
	}
	c.pending = kept
}

// markApplied marks the pending checkpoints whose batches the broker has, and reports whether there are any.
func (f *feeder) markApplied(now time.Time, flushes uint64) bool {
	f.releaseKept()
	pass := f.shouldSpool()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.checkpoints.pendingMu.Lock()
	defer f.checkpoints.pendingMu.Unlock()
	invalidations := f.checkpoints.invalidations.Load() // read before the lanes, so that a concurrent invalidation is not missed
	some := false
	for _, c := range f.checkpoints.pending {
		if c.applied.IsZero() || c.invalidations != invalidations {
			copies, blocked := f.blocked(c.index, pass || c.state == nil && f.spool.Bytes() > 0)
			if blocked {
				break
			}
			if c.state == nil && len(copies) > 0 && !f.spool.Frees(copies) {
				continue // until the copies end, the current checkpoint is promoted only to free spool files
			}
			c.applied = now
			c.invalidations = invalidations
			c.flushes = flushes
			c.copies = copies
		}
		some = true
	}
	return some
}

// blocked reports whether the broker may be missing a batch of an entry up to index. If pass is set, partitions that are being
// copied do not block, and are returned in the form of pendingCheckpoint.copies. f.mu is held.
func (f *feeder) blocked(index uint64, pass bool) (copies map[fsm.TP]int64, blocked bool) {
	for _, at := range f.checkpoints.deleting {
		if at <= index {
			return nil, true
		}
	}

	copies = make(map[fsm.TP]int64)
	for _, l := range f.exceptions.all() {
		s := l.holdsBack(index)
		if s == nil {
			continue
		}
		if !pass || s.condition.state.IsQuarantined() || !l.belowCheckpoint(s) {
			return nil, true
		}
		copies[l.tp] = 0
		if s.compared() { // otherwise the broker may have lost what it acknowledged
			copies[l.tp] = s.progress.acked
		}
	}
	return copies, false
}

// holdsBack returns a view of the lane if it blocks a checkpoint at index, and nil otherwise. The lane then wakes the flusher when it
// no longer does.
func (l *lane) holdsBack(index uint64) *laneState {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.blocks(index) {
		return nil
	}
	l.f.checkpoints.blockedAt.Store(index)
	l.f.checkpoints.blocker.Store(l) // under the lane's lock, so that the lane sees it in unblock
	l.hurry(&l.laneState)
	return new(l.laneState)
}

// promote makes the newest applied pending checkpoint that ok accepts the current checkpoint. If that checkpoint passes partitions
// that are being copied, spoolDueCheckpoint saves it later. promote returns the oldest applied checkpoint that ok rejected. Only
// the flusher calls it.
func (f *feeder) promote(ok func(*pendingCheckpoint) bool) (waits *pendingCheckpoint) {
	if f.a.ctx.Err() != nil {
		return nil // during shutdown the lanes are closed, and no longer report what the broker is missing
	}

	f.checkpoints.pendingMu.Lock()
	invalidations := f.checkpoints.invalidations.Load()
	n := 0
	for i, c := range f.checkpoints.pending {
		if c.applied.IsZero() || c.invalidations != invalidations {
			if c.state == nil {
				continue // a later checkpoint may pass the copies for which the current one waits
			}
			break
		}
		if ok(c) {
			n = i + 1
		} else if waits == nil {
			waits = c
		}
	}
	taken := slices.Clone(f.checkpoints.pending[:n])
	f.dropPending(n)
	if n > 0 && len(taken[n-1].copies) == 0 {
		f.checkpoints.durable = taken[n-1].index
	}
	f.checkpoints.pendingMu.Unlock()
	if n == 0 {
		return waits
	}

	c := taken[n-1]
	f.releaseSpool(c)
	if len(c.copies) == 0 {
		f.saveCheckpoint(c)
		return waits
	}

	if c.state != nil {
		f.spool.due = c
	}
	f.markIncomplete()
	return waits
}

// dropPending removes the first n pending checkpoints. pendingMu is held.
func (f *feeder) dropPending(n int) {
	f.checkpoints.pending = slices.Delete(f.checkpoints.pending, 0, n)
	if len(f.checkpoints.pending) == 0 {
		f.checkpoints.spacing = f.a.cfg.CheckpointSpacing
	}
}

// overLimit reports whether the log after the checkpoint is larger than its limit.
func (f *feeder) overLimit() (over bool, limit int64) {
	held, limit := f.log.Bytes()
	return limit > 0 && held > limit, limit
}

// mayRelyOnPeers reports whether this node may drop batches that its broker is missing, and copy them from a peer later. In a
// cluster with a witness it normally may not, because its disk holds the second copy of those batches.
func (f *feeder) mayRelyOnPeers() bool {
	return !f.a.cfg.Awaited(f.id)
}

// forceCheckpoint moves the checkpoint past entries that the broker is missing, so that a full Raft log can be trimmed. It does so
// only if the broker will not get the entries soon, and a majority of the other brokers has them on disk. The lanes must then copy
// the missing batches from a peer.
func (f *feeder) forceCheckpoint() {
	if !f.mayRelyOnPeers() {
		return
	}
	up := f.a.brokerUp()
	lags := f.a.cfg.LagsAsFollower(f.id)
	var chosen *pendingCheckpoint
	for _, c := range f.stalledCandidates(up && !lags) {
		if f.a.cfg.OthersDurable(f.id, c.index) { // without a lock, because it may call this applier
			chosen = c
			break
		}
	}
	if chosen == nil || !f.dropUpTo(chosen) {
		return
	}
	level := hclog.Debug // repeats as long as the broker is down
	if now := time.Now(); now.Sub(f.checkpoints.warnedAt) >= warnAgainAfter {
		level = hclog.Warn
		f.checkpoints.warnedAt = now
	}
	f.a.log.Log(level, "raft log limit reached: this broker will copy the missing records from the other brokers",
		"group", f.id, "up-to-index", chosen.index, "broker-up", up)
	f.a.countPath(PathLogLimit)
	f.saveCheckpoint(chosen)
	f.markIncomplete()
}

// stalledCandidates returns the pending checkpoints that the broker will not reach soon, newest first.
func (f *feeder) stalledCandidates(up bool) []*pendingCheckpoint {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.checkpoints.pendingMu.Lock()
	defer f.checkpoints.pendingMu.Unlock()
	var out []*pendingCheckpoint
	for _, c := range slices.Backward(f.checkpoints.pending) {
		if c.state != nil && f.stalled(c.index, up) {
			out = append(out, c)
		}
	}
	return out
}

// dropUpTo removes the pending checkpoints up to and including c. It reports whether c was still pending.
func (f *feeder) dropUpTo(c *pendingCheckpoint) bool {
	f.checkpoints.pendingMu.Lock()
	defer f.checkpoints.pendingMu.Unlock()
	i := slices.Index(f.checkpoints.pending, c)
	f.dropPending(i + 1)
	return i >= 0
}

// stalled reports whether the broker will not reach an index soon, because it is down, must first copy batches from a peer, or
// does not support transactions. A broker that is merely slow is not stalled. f.mu is held.
func (f *feeder) stalled(index uint64, up bool) bool {
	if !up {
		return true
	}
	stalled := false
	for _, l := range f.exceptions.all() {
		s := l.view()
		blocks := s.blocks(index)
		longWait := s.progress.target > 0 || s.cursor.source == fromSegmentFiles || l.txnUnsupported(s)
		if blocks && !longWait {
			return false
		}
		stalled = stalled || blocks
	}
	return stalled
}
