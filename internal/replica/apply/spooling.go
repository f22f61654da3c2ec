package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/catchup"
	"lockstep/internal/replica/apply/spool"
)

// A checkpoint may pass a lane that is copying from a peer, once the lane's batches up to the checkpoint are synced to the spool.
// Every batch therefore stays on this node's disks at all times: in the Raft log, in the spool, or on the broker.

const (
	// Spooling begins when the Raft log has reached 1/spoolShare of its size limit, so a short copy needs no spool.
	spoolShare = 8
	// spoolAgain is the pause after the spool could not be written.
	spoolAgain = 5 * time.Second
)

// spooler is a Raft group's spool. Only the flusher uses due and failedAt.
type spooler struct {
	*spool.Spool
	limit    atomic.Int64
	problem  atomic.Pointer[string]
	due      *pendingCheckpoint // durable except for the batches that must be spooled; nil: none
	failedAt time.Time
}

func (s *spooler) full() bool {
	limit := s.limit.Load()
	return limit > 0 && s.Bytes() > limit
}

// SpoolStatus describes the batches of a Raft group that wait in data_dir for the end of a copy.
type SpoolStatus struct {
	Bytes int64 `json:"bytes"`
	Limit int64 `json:"limit_bytes"`
	// Full lists the partitions that are being copied, in order, while Bytes is above Limit.
	Full  []fsm.TP `json:"full,omitempty"`
	Error string   `json:"error,omitempty"`
}

// spoolStatus is called with f.mu held.
func (f *feeder) spoolStatus() *SpoolStatus {
	s := &SpoolStatus{Bytes: f.spool.Bytes(), Limit: f.spool.limit.Load()}
	if problem := f.spool.problem.Load(); problem != nil {
		s.Error = *problem
	}
	if !f.spool.full() {
		return s
	}

	for _, l := range f.exceptions.all() {
		if state := l.view(); !state.inactive() && l.belowCheckpoint(state) {
			s.Full = append(s.Full, l.tp)
		}
	}
	slices.SortFunc(s.Full, fsm.TP.Compare)
	return s
}

// belowCheckpoint reports whether the broker is known to be missing batches from before the checkpoint, which the Raft log no
// longer retains for it.
func (l *lane) belowCheckpoint(s *laneState) bool {
	switch {
	case l.txnUnsupported(s):
		return false
	case s.progress.acked < s.progress.target, s.cursor.source == fromSegmentFiles:
		return true
	}
	return s.compared() && s.mayLack(l.f.cache.checkpointIndex.Load())
}

// shouldSpool reports whether checkpoints should pass the lanes that are copying. While the spool cannot be written, the
// checkpoints stay pending, so that forceCheckpoint can find one that the other brokers have reached.
func (f *feeder) shouldSpool() bool {
	held, limit := f.log.Bytes()
	return limit > 0 && held > limit/spoolShare && f.spool.problem.Load() == nil || f.spool.full()
}

// releaseSpool deletes the spooled batches that the broker has on disk, now that c is durable.
func (f *feeder) releaseSpool(c *pendingCheckpoint) {
	if c.index < f.cache.checkpointIndex.Load() {
		return
	}
	if err := f.spool.Release(c.copies); err != nil {
		f.a.log.Warn("cannot delete files of the spool: check the disk of data_dir", "group", f.id, "error", err)
	}
}

// spoolDueCheckpoint writes the batches of the copying lanes to the spool, and then saves the checkpoint that was waiting for
// them. It reports whether the flusher must call it again soon.
func (f *feeder) spoolDueCheckpoint(ctx context.Context) (again bool) {
	s := &f.spool
	hasRoom := f.makeSpoolRoom()
	if s.due == nil || s.due.index <= f.cache.checkpointIndex.Load() {
		s.due = nil
		s.problem.Store(nil)
		return s.Bytes() > 0
	}
	if !hasRoom || time.Since(s.failedAt) < spoolAgain {
		f.requeueIfCopied()
		return true
	}

	if err := f.saveToSpool(ctx, s.due); err != nil {
		s.failedAt = time.Now()
		if s.problem.Swap(new(err.Error())) == nil && ctx.Err() == nil {
			f.a.log.Warn("cannot write the spool, so the raft log keeps its entries: check the disk of data_dir", "group", f.id, "error", err)
		}
		return true
	}

	f.saveCheckpoint(s.due)
	f.markIncomplete()
	return true
}

// requeueIfCopied returns the checkpoint that waits for the spool to the pending list, if the copies have ended meanwhile.
func (f *feeder) requeueIfCopied() {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.spool.due
	h := &f.checkpoints
	if _, blocked := f.blocked(c.index, false); blocked || c.index <= f.cache.checkpointIndex.Load() {
		return
	}

	h.pendingMu.Lock()
	defer h.pendingMu.Unlock()
	f.spool.due = nil
	c.applied = time.Time{}
	h.pending = append(h.pending, c)
	slices.SortFunc(h.pending, func(a, b *pendingCheckpoint) int { return cmp.Compare(a.index, b.index) })
	f.a.flusher.nudge()
}

// makeSpoolRoom reports whether the spool may grow. It discards files of a full spool under the same condition as entries of a
// full Raft log: a majority of the other brokers must have the batches on disk.
func (f *feeder) makeSpoolRoom() bool {
	cfg := &f.a.cfg
	held := f.spool.Bytes()
	if held == 0 {
		return true
	}
	limit := cfg.SpoolLimit(held)
	f.spool.limit.Store(limit)

	switch {
	case held <= limit:
		return true
	case !f.mayRelyOnPeers() || !cfg.OthersDurable(f.id, 1):
		// The leader rejects new batches for these partitions, but those already committed must still leave the Raft log.
		_, logLimit := f.log.Bytes()
		return held-limit <= logLimit
	case !cfg.OthersDurable(f.id, f.cache.checkpointIndex.Load()):
		return false // the checkpoint stays where it is, so the other brokers pass it with their next flush
	}

	err := f.spool.Shrink(limit / 2)
	f.a.log.Warn("spool limit reached: this broker will copy the newer records from the other brokers too", "group", f.id, "error", err)
	f.a.countPath(PathLogLimit)
	return true
}

func (f *feeder) saveToSpool(ctx context.Context, c *pendingCheckpoint) error {
	state, err := f.log.Checkpoint()
	if err != nil {
		return fmt.Errorf("read the checkpoint: %w", err)
	}

	var written []spool.Partition
	f.mu.Lock()
	for tp := range c.copies {
		l, open := f.lanes[tp]
		if !open {
			continue
		}

		truncations := l.view().history.truncations
		at := catchup.AtCheckpoint(state, tp, l.adopted.state, truncations)
		if f.machine.Partitions[tp].NextOffset > at.End() {
			written = append(written, spool.Partition{TP: tp, Start: at.State, Truncations: truncations})
		}
	}
	f.mu.Unlock()

	return f.spool.Save(ctx, spool.Entries{State: state, Last: c.index, Entry: f.log.Entry}, written)
}

// SpooledAbove implements repair.CopyConfig.Spooled.
func (r Replicas) SpooledAbove(tp fsm.TP, offset int64) (bytes int64) {
	for _, f := range r.a.feeders {
		bytes += f.spool.BytesAbove(tp, offset)
	}
	return bytes
}

// Spooled returns a partition's batches below the checkpoint from about an offset on, or spool.ErrNotSpooled.
func (r Replicas) Spooled(tp fsm.TP, from int64) (*spool.Reader, error) {
	l := r.a.lane(tp)
	if l == nil || l.f.spool.BytesAbove(tp, from) == 0 {
		return nil, spool.ErrNotSpooled
	}

	checkpoint, err := l.f.checkpoint()
	if err != nil {
		return nil, err
	}

	at := catchup.AtCheckpoint(checkpoint, tp, nil, l.view().history.truncations)
	if at.State == nil {
		return nil, spool.ErrNotSpooled
	}
	return l.f.spool.Read(from, at.State)
}
