package repair

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/throttle"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// copyRun copies one partition from peers, and verifies the batches against hash points. Only the goroutine that called Fill uses
// it, except for the fields that fetcher.mu guards.
type copyRun struct {
	fetcher *Fetcher
	p       CopyTarget
	want    *fsm.Partition
	push    func(base int64, b kafkawire.Batch) error
	last    kafkawire.Batch // the local broker's last batch without its records, not compared yet; nil if none

	failed     map[int32]bool // nodes from which copying has failed
	local      bool           // the run is a Replay, which reads from this node's disk
	files      *stagedFiles   // nil: the batches go to the broker
	considered time.Time      // see considerRebuild
	warned     bool           // warnOfFillers has logged its warning

	at        logPoint          // after the last pushed batch
	hashPoint partlog.HashPoint // the newest hash point at or below at.Offset; at.Hash continues it
	proved    bool              // everything between hashPoint and at.Offset is verified

	// fetcher.mu guards what follows.
	shown           PartitionCopy
	logStart        int64 // the committed log start offset
	size            int64 // of a compacted log on a peer's broker; 0: unknown
	compacted       bool  // the size cannot be estimated from the offsets
	read, committed sample
}

// throttledPush wraps push so that each batch first waits for admit. The wrapper ends the copy if the remaining fillers would take
// much longer than a rebuild.
func (r *copyRun) throttledPush(ctx context.Context, push func(int64, kafkawire.Batch) error) func(int64, kafkawire.Batch) error {
	return func(base int64, b kafkawire.Batch) error {
		if b.MayBeFiller() {
			if err := r.considerRebuild(ctx); err != nil {
				return err
			}
		}

		if err := r.admit(ctx, b); err != nil {
			return err
		}
		return push(base, b)
	}
}

// admit waits for the throttle, and for free space if the disk is low. The wait does not block the deletions that free space.
func (r *copyRun) admit(ctx context.Context, b kafkawire.Batch) error {
	err := r.fetcher.cfg.Writes.Take(ctx, r.cost(len(b), int64(b.Count())))
	if err != nil || r.fetcher.cfg.Room == nil {
		return err
	}

	return r.fetcher.cfg.Room(ctx, int64(len(b)), func(why string) {
		r.showPeer(r.shown.Peer, why)
		r.p.ShowCopyError(why)
	})
}

// cost returns the work of writing a batch. For segment files only the bytes count, because the broker does not process each batch
// and record.
func (r *copyRun) cost(bytes int, offsets int64) int64 {
	if r.files != nil {
		return int64(bytes)
	}
	return throttle.Cost(bytes, offsets)
}

// logPoint is a position in a copy.
type logPoint struct {
	partlog.Position
	anchored bool // its hash began at a hash point
}

// anchor computes the hash of the log where the copy begins, from the hash point before it and
// the local broker's batches after that.
func (r *copyRun) anchor(ctx context.Context, at partlog.Position) error {
	from := at.Offset
	r.at = logPoint{Position: at}
	if r.last != nil && r.last.Count() > 0 {
		r.at.Next = partlog.Of(r.last).After().Next
	}
	if r.p.Compacted() || at.Flat {
		return nil // compacted logs and flat copies (flat.go) have no committed hash
	}
	for _, cp := range r.want.HashPoints {
		if cp.Offset <= from {
			r.hashPoint = cp
		}
	}
	if r.hashPoint.Offset < r.p.Unhashed() {
		return nil
	}
	h, err := r.localHash(ctx, from)
	switch {
	case errors.Is(err, broker.ErrNoBatch): // retention deleted it: verification begins at the next hash point
		return nil
	case err != nil:
		return err
	}
	r.at.Hash = h
	r.at.anchored = true
	r.proved = r.hashPoint.Offset == from
	return nil
}

// localHash computes the hash up to an offset from the local broker's batches after hashPoint.
func (r *copyRun) localHash(ctx context.Context, to int64) (uint64, error) {
	ch := r.fromHashPoint()
	for ch.Offset < to {
		raw, err := r.localRange(ctx, ch.Offset, to)
		if err != nil {
			return 0, err
		}
		if err := ch.add(raw, to); err != nil {
			if b, _, perr := kafkawire.ParseBatch(raw); perr == nil && b.IsFiller() {
				return 0, fmt.Errorf("%w: a filler", broker.ErrNoBatch)
			}
			return 0, Quarantinef("the broker's log: %v", err)
		}
	}
	return ch.Hash, nil
}

// localRange reads the local broker's log from an offset on. A log that ends before to is not damaged: copied batches may still be
// in flight, and a topic that is being rebuilt is empty.
func (r *copyRun) localRange(ctx context.Context, from, to int64) ([]byte, error) {
	if r.files != nil {
		return r.files.readSome(from, to)
	}

	for range emptyReads {
		raw, _, err := r.fetcher.cfg.Broker.Range(ctx, r.p.Topic(), r.p.TP().Partition, from, to, copyBytes)
		if err != nil && !errors.Is(err, broker.ErrNoBatch) {
			return nil, fmt.Errorf("read what the broker holds: %w", err)
		}
		if len(raw) > 0 {
			return r.p.AsCommitted(raw), nil
		}
		_, end, eerr := r.fetcher.cfg.Broker.LogEnd(ctx, r.p.Topic(), r.p.TP().Partition)
		switch {
		case eerr != nil:
			return nil, fmt.Errorf("read the log end offset: %w", eerr)
		case end < to:
			return nil, fmt.Errorf("the broker's log ends at offset %d, what was copied up to %d is in flight: %w", end, to, errRetry)
		case err != nil:
			return nil, fmt.Errorf("read what the broker holds: %w", err)
		}
		if !watch.Pause(ctx, minCopyPause) {
			return nil, context.Cause(ctx)
		}
	}
	return nil, Quarantinef("the broker holds nothing at offset %d, below its log end", from)
}

// emptyReads is how many empty responses for an offset below the log end offset are retried before the batch counts as missing.
const emptyReads = 5

// chain hashes the batches of a log without gaps.
type chain struct {
	topic uint64
	partlog.Position
}

func (r *copyRun) fromHashPoint() chain {
	return chain{r.p.TP().Topic, partlog.Position{Offset: r.hashPoint.Offset, Hash: r.hashPoint.Hash}}
}

// add continues the hash with the batches in raw, up to offset to.
func (ch *chain) add(raw []byte, to int64) error {
	for len(raw) > 0 && ch.Offset < to {
		b, rest, err := kafkawire.ParseBatch(raw)
		if err != nil {
			return err
		}
		it, err := readItem(ch.topic, b)
		if err != nil {
			return err
		}
		if !partlog.IsComplete(b) || it.Base != ch.Offset || it.End() > to {
			return badPeerLogf("the batch at offset %d+%d has missing records or is misplaced, between offsets %d and %d",
				b.BaseOffset(), b.LastOffsetDelta(), ch.Offset, to)
		}
		ch.Position = ch.Advance(it)
		raw = rest
	}
	return nil
}

// readItem parses a batch. It returns a badPeerLog if Lockstep cannot have written the batch.
func readItem(topic uint64, b kafkawire.Batch) (partlog.Item, error) {
	it, err := partlog.Read(topic, b)
	if err != nil {
		return it, badPeerLogf("%v", err)
	}
	return it, nil
}

// compareLast compares the local broker's last batch with a peer's, if nothing was copied yet.
func (r *copyRun) compareLast(ctx context.Context, node int32) error {
	if r.last == nil || r.p.Compacted() || r.at.Offset != r.shown.From {
		return nil
	}
	if r.last.IsFiller() || r.last.BaseOffset() < r.p.Unhashed() {
		return nil
	}
	response, err := r.ask(ctx, node, r.last.BaseOffset(), 1)
	if err != nil || response.status == copyBelowStart {
		return err
	}
	if r.p.Compacted() { // the peer's response may have said so
		return nil
	}
	if len(response.batches) == 0 {
		return fmt.Errorf("its log ends at offset %d", response.end)
	}
	theirs, _, err := kafkawire.ParseBatch(response.batches)
	if err == nil {
		_, err = readItem(r.p.TP().Topic, theirs)
	}
	if err != nil {
		return badPeerLogf("the batch at offset %d: %v", r.last.BaseOffset(), err)
	}
	a := partlog.Of(theirs)
	b := partlog.Of(r.last)
	if a.Header == b.Header || a.ByCopyProducer() { // the peer re-batched these records (flat.go)
		return nil
	}
	if a.IsRestOf(b.Header) || b.IsRestOf(a.Header) { // one of the logs starts inside the batch
		return nil
	}
	for _, cp := range r.want.HashPoints {
		if cp.Offset >= r.at.Offset {
			return r.findWrongLog(ctx, node, cp)
		}
	}
	return r.findWrongLog(ctx, node, r.want.End().Point())
}

// findWrongLog is called if the local log, continued with a peer's batches, does not match the hash at a hash point. It hashes the
// peer's own log up to the same point to find out which log is wrong. The result is a badPeerLog if the peer's log is wrong, a
// QuarantineError if the local log is wrong, and errUndecided if the hashes cannot tell.
func (r *copyRun) findWrongLog(ctx context.Context, node int32, to partlog.HashPoint) error {
	if !r.at.anchored {
		return errUndecided
	}
	if r.proved {
		return badPeerLogf("the hash of its log up to offset %d differs from the committed hash", to.Offset)
	}
	ch := r.fromHashPoint()
	for ch.Offset < to.Offset {
		response, err := r.ask(ctx, node, ch.Offset, copyBytes)
		switch {
		case err != nil:
			return err
		case response.status == copyBelowStart:
			return errUndecided
		case len(response.batches) == 0:
			return fmt.Errorf("its log ends at offset %d", ch.Offset)
		}
		if err := ch.add(response.batches, to.Offset); err != nil {
			return err
		}
	}
	if ch.Hash != to.Hash {
		return badPeerLogf("the hash of its log up to offset %d differs from the committed hash", to.Offset)
	}
	return Quarantinef("the broker's log between offsets %d and %d is not what was committed, but the log of node %d is correct", r.hashPoint.Offset, r.at.Offset, node)
}
