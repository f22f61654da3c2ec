package apply

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/spool"
	"lockstep/internal/replica/repair"
)

var errSpoolUnusable = errors.New("the spool does not continue the broker's log")

// copyMissing queues the batches from r.pos up to the log end offset of the state in r. It reads them from the spool where it can,
// and asks peers only for batches that precede the spool or were in a damaged file. The range to copy from peers therefore does
// not grow while producers write.
func (c catchUp) copyMissing(ctx context.Context, r *resume) error {
	l, want := c.l, r.state(c.l.tp)
	for from := r.pos; from < want.NextOffset; from = l.f.spool.NextFile(l.tp, max(from, r.pos)) {
		spooled, err := l.f.spool.Read(from, want)
		if errors.Is(err, spool.ErrNotSpooled) {
			break
		}

		if err == nil {
			err = c.copyWithSpool(ctx, r, want, spooled)
			if !errors.Is(err, errSpoolUnusable) {
				return err
			}
		}
		l.a.log.Warn("copying spooled batches from a peer instead", "topic", l.name, "partition", l.tp.Partition, "reason", err)
	}
	return c.copyFromPeers(ctx, r, want)
}

func (c catchUp) copyWithSpool(ctx context.Context, r *resume, want *fsm.Partition, spooled *spool.Reader) error {
	defer spooled.Close()
	l := c.l

	var previous backlog.Item
	if spooled.Start != nil {
		previous = lastBatchOf(spooled.Start)
		if err := c.copyFromPeers(ctx, r, spooled.Start); err != nil {
			return err
		}
	}

	replay := l.a.fetcher.BeginReplay(repairLane{l}, r.pos, want)
	defer replay.End()
	for r.pos < want.NextOffset {
		if err := c.replaySpooled(ctx, r, spooled, replay, &previous); err != nil {
			return err
		}
	}
	return nil
}

// replaySpooled queues the spool's next item. If the broker already has the item, it is only stored in previous. Lanes take turns,
// because each lane would otherwise keep a batch in memory while it waits for the throttle.
func (c catchUp) replaySpooled(ctx context.Context, r *resume, spooled *spool.Reader, replay *repair.Replay, previous *backlog.Item) error {
	f := c.l.f
	if err := c.awaitRoom(ctx); err != nil {
		return err
	}

	end, err := f.spool.reads.Begin(ctx, spooled.NextBytes())
	if err != nil {
		return err
	}
	defer end()

	it, err := spooled.Next()
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", errSpoolUnusable, err)
	case it.End() <= r.pos:
		*previous = *it.WithoutBytes()
		return nil
	case it.Base != r.pos:
		return fmt.Errorf("%w, which ends inside the batch at offset %d", errSpoolUnusable, it.Base)
	}

	if err := c.compareLast(r, previous); err != nil {
		return err
	}
	if err := replay.Admit(ctx, it.Item); err != nil {
		return err
	}
	if err := c.push(ctx, it); err != nil {
		return err
	}
	r.pos, r.last = it.End(), nil
	f.a.flusher.noteRefilled(it.Length)
	return c.awaitGroupMemory(ctx)
}

// compareLast compares the broker's last batch with the committed one that ends at r.pos, unless a copy has made that batch.
func (c catchUp) compareLast(r *resume, want *backlog.Item) error {
	if r.last == nil || want.Count == 0 || r.pos <= c.l.adopted.unhashed || c.l.compacted.Load() {
		return nil
	}

	got := partlog.Of(r.last)
	if got.End() != r.pos || got.Kind == partlog.Filler || got.ByCopyProducer() || got.IsRestOf(want.Header) {
		return nil
	}
	if diff := want.Differs(got, false); diff != "" {
		return repair.CauseDivergent.Errorf("the broker's last batch %s", diff)
	}
	return nil
}

// Spooled returns a partition's batches below the checkpoint from about an offset on, or spool.ErrNotSpooled.
func (rs Replicas) Spooled(tp fsm.TP, from int64) (*spool.Reader, error) {
	l := rs.a.lane(tp)
	if l == nil || l.f.spool.BytesAbove(tp, from) == 0 {
		return nil, spool.ErrNotSpooled
	}

	checkpoint, err := l.f.checkpoint()
	if err != nil {
		return nil, err
	}

	r := resume{from: checkpoint}
	l.mu.Lock()
	r.applyTruncations(tp, l.history.truncations)
	l.mu.Unlock()
	if r.state(tp) == nil {
		return nil, spool.ErrNotSpooled
	}
	return l.f.spool.Read(from, r.state(tp))
}
