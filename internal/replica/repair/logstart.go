package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// noteLogStart notes where a partition's log began at the peer.
func (f *Fetcher) noteLogStart(tp fsm.TP, start int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if start > f.logStarts[tp] { // most logs begin at 0, and need no entry
		f.logStarts[tp] = start
	}
}

// ForgetLogStart is called before a new copy, and when the partition is deleted.
func (f *Fetcher) ForgetLogStart(tp fsm.TP) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.logStarts, tp)
}

// errStartsLater means that a peer's log starts later than another peer's. Its broker may have deleted records by itself.
var errStartsLater = errors.New("another node's log starts earlier")

// anotherStartsBelow reports whether the log of any peer except node starts below offset.
func (r *copyRun) anotherStartsBelow(ctx context.Context, node int32, offset int64) bool {
	return slices.ContainsFunc(r.fetcher.cfg.Peers.Sources(r.p.TP()), func(other int32) bool {
		if other == node || r.failed[other] {
			return false
		}
		start, _, err := r.fetcher.PeerLog(ctx, other, r.p.TP(), beyondEveryLog, 1)
		return err == nil && start < offset
	})
}

// StartsAboveZero reports whether the partition was copied by this process from a log that began above offset 0.
func (f *Fetcher) StartsAboveZero(tp fsm.TP) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.logStarts[tp] > 0
}

// RestoreLogStart raises the broker's log start past the fillers at the beginning of a copy, and to the committed log start.
// The broker checkpoints its log start once a minute, so a crash may lower it. start and end are the broker's; the result is
// the new log start. The applier calls it on every reconnect, before the partition is served.
func (f *Fetcher) RestoreLogStart(ctx context.Context, p Partition, committed, start, end int64) (int64, error) {
	f.mu.Lock()
	least := max(f.logStarts[p.TP()], committed)
	f.mu.Unlock()
	least = min(max(least, start), end)
	if !p.Compacted() && least >= p.Unhashed() { // compacted and imported logs may have fillers anywhere
		found, err := f.afterFillers(ctx, p, least, end)
		if err != nil {
			return start, err
		}
		least = found
	}
	if least <= start {
		return start, nil
	}
	if err := f.checkLastWriter(ctx, p, end); err != nil {
		return start, err
	}
	now, err := f.cfg.Broker.DeleteRecords(ctx, p.Topic(), p.TP().Partition, least)
	switch {
	case broker.RefusesDeletion(err):
		return start, nil // clients do not see what is below the committed log start
	case err != nil:
		return start, fmt.Errorf("raise the broker's log start: %w", err)
	}
	f.log.Info("raised the log start on the broker", "topic", p.Topic(), "partition", p.TP().Partition, "from", start, "to", now)
	return now, nil
}

// checkLastWriter quarantines a log whose last batch another program wrote. The cluster has written and deleted different records
// at the same offsets, so the committed log start offset must not be used to delete the other program's records.
func (f *Fetcher) checkLastWriter(ctx context.Context, p Partition, end int64) error {
	raw, _, err := f.cfg.Broker.Range(ctx, p.Topic(), p.TP().Partition, end-1, end, 1)
	if err != nil && !errors.Is(err, broker.ErrNoBatch) {
		return fmt.Errorf("read the last batch: %w", err)
	}

	if b, _, err := kafkawire.ParseBatch(p.AsCommitted(raw)); err == nil {
		if diff := partlog.Foreign(p.TP().Topic, b); diff != "" {
			return CauseForeign.Errorf("the broker's last batch, at offset %d, %s", b.BaseOffset(), diff)
		}
	}
	return nil
}

// afterFillers returns the first offset from start on that is not in a filler. The caller deletes everything below it, so every
// batch is checked: an adopted log may have records between fillers. A committed gap stays, like the records.
func (f *Fetcher) afterFillers(ctx context.Context, p Partition, start, end int64) (int64, error) {
	at := start
	for size := int32(1); at < end; size = copyBytes { // nearly every log has no filler, and one batch shows that
		raw, _, err := f.cfg.Broker.Range(ctx, p.Topic(), p.TP().Partition, at, end, size)
		switch {
		case errors.Is(err, broker.ErrNoBatch):
			return start, nil // retention is deleting batches
		case err != nil:
			return 0, fmt.Errorf("look for the first record: %w", err)
		case len(raw) == 0:
			return at, nil
		}
		for b, malformed := range kafkawire.Batches(raw) {
			if malformed != nil || partlog.Of(b).Kind != partlog.Filler {
				return at, nil
			}
			if b.BaseOffset() > at || partlog.LastOffset(b) < at {
				return at, nil
			}
			at = min(partlog.LastOffset(b)+1, end)
		}
	}
	return at, nil
}
