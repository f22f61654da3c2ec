package catchup

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/spool"
	"lockstep/internal/replica/repair"
)

var errSpoolUnusable = errors.New("the spool does not continue the broker's log")

// readSpool copies what precedes the spooled batches from a peer, and then pushes those up to at.End.
func (r *Reader) readSpool(ctx context.Context, at *Position, spooled *spool.Reader) error {
	defer spooled.Close()

	var previous backlog.Item
	if spooled.Start != nil {
		previous = backlog.LastOf(spooled.Start)
		if err := r.copyFromPeers(ctx, at, spooled.Start); err != nil {
			return err
		}
	}

	replay := r.Peers.BeginReplay(r.Replica, at.Next, at.State)
	defer replay.End()
	for at.Next < at.End() {
		if err := r.pushSpooled(ctx, at, spooled, replay, &previous); err != nil {
			return err
		}
	}
	return nil
}

// pushSpooled pushes the spool's next item. If the broker already has the item, it is only stored in previous. Lanes take turns,
// because each lane would otherwise keep a batch in memory while it waits for the throttle.
func (r *Reader) pushSpooled(ctx context.Context, at *Position, spooled *spool.Reader, replay *repair.Replay, previous *backlog.Item) error {
	if err := r.Lane.AwaitRoom(ctx); err != nil {
		return err
	}

	end, err := r.SpoolReads.Begin(ctx, spooled.NextBytes())
	if err != nil {
		return err
	}
	defer end()

	it, err := spooled.Next()
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", errSpoolUnusable, err)
	case it.End() <= at.Next:
		*previous = *it.WithoutBytes()
		return nil
	case it.Base != at.Next:
		return fmt.Errorf("%w, which ends inside the batch at offset %d", errSpoolUnusable, it.Base)
	}

	if err := r.compareLast(at, previous); err != nil {
		return err
	}
	if err := replay.Admit(ctx, it.Item); err != nil {
		return err
	}
	if err := r.Lane.Push(ctx, it); err != nil {
		return err
	}
	at.Next = it.End()
	at.Last = nil
	r.Lane.NoteRefilled(it.Length)
	return r.Lane.AwaitMemory(ctx)
}

// compareLast compares the broker's last batch with the committed one that ends at at.Next, unless a copy has made that batch.
func (r *Reader) compareLast(at *Position, want *backlog.Item) error {
	if at.Last == nil || want.Count == 0 {
		return nil
	}
	if at.Next <= r.Replica.Unhashed() || r.Replica.Compacted() {
		return nil
	}

	got := partlog.Of(at.Last)
	if got.End() != at.Next || got.Kind == partlog.Filler || got.ByCopyProducer() || got.IsRestOf(want.Header) {
		return nil
	}
	if diff := want.Differs(got, false); diff != "" {
		return repair.CauseDivergent.Errorf("the broker's last batch %s", diff)
	}
	return nil
}
