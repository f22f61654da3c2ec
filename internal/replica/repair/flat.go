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

// A log with transactions is copied by replay: batches are copied unchanged, and markers are written again. A copy that missed a
// marker would leave a transaction open, or end it with the outcome of the next transaction. A replay therefore never skips
// missing data: offsets below the peer's log start offset, an offset gap, or anything that the peer's log cleaner has changed.
//
// Gaps are allowed in two places: after the last transaction, and in the flat part with which a copy begins. In the flat part, the
// copy producer (a reserved producer id) writes the committed records as non-transactional records, and fillers for all other
// offsets. If the log has a committed hash, the flat part ends at the peer's log start offset. Otherwise it ends at the first
// batch whose transaction is still open on the peer, because the peer's log cleaner cannot have passed that batch.

// errGap means that a replay cannot go on with this peer.
var errGap = errors.New("its log has a gap, and a log with transactions cannot be copied across a gap")

// outdated returns the error that quarantines the replica when no peer's log continues the local log.
func (r *copyRun) outdated() error {
	return CauseOutdated.Errorf("offset %d: the broker's log ends there, and the other brokers have deleted or compacted what follows, which may have ended transactions", r.at.Offset)
}

// hasTransactions reports whether the target log has had transactions. Producer sequences in its gaps are then unknown.
func (r *copyRun) hasTransactions() bool { return r.want.HadTransactions() || r.p.Unhashed() > 0 }

// mayMissMarkers reports whether the rest of the copy may contain a part of a transaction. If it cannot, the rest is copied like a
// log without transactions.
func (pc *peerCopy) mayMissMarkers() bool {
	past := pc.at.Offset > pc.r.p.Unhashed() && pc.r.want.NoTransactionsFrom(pc.at.Position)
	return pc.r.hasTransactions() && !past
}

// beginFlat lets a new copy begin with a flat part. The peer's log may contain transactions even if the target state predates the
// first of them.
func (pc *peerCopy) beginFlat(response *copyResponse) {
	if pc.at.Offset == 0 && (response.transactions || pc.r.hasTransactions()) {
		pc.at.Flat = true
	}
}

// fillFirst pushes the fillers below the peer's first batch, and reports whether there were any. If there were, the caller fetches
// again: fillers may take minutes, and the peer's log start offset may have moved meanwhile. Only the flat part can skip to the
// new log start offset.
func (pc *peerCopy) fillFirst(ctx context.Context, batches []byte) (filled bool, err error) {
	first, _, malformed := kafkawire.ParseBatch(batches)
	if malformed != nil || !pc.at.Flat || !pc.gapBelow || pc.r.files != nil {
		return false, nil // takeAll reports a malformed batch
	}
	to := min(first.BaseOffset(), pc.nextAsk)
	if to <= pc.at.Offset {
		return false, nil
	}
	if err := pc.gap(ctx, partlog.Position{Offset: to}); err != nil {
		return false, err
	}
	return true, pc.flush()
}

// takeItem flattens, replays, copies or skips the peer's next batch, depending on the part of the log.
func (pc *peerCopy) takeItem(ctx context.Context, it partlog.Item, txnStatus broker.TxnStatus) error {
	compacted := pc.r.p.Compacted()
	unhashed := pc.r.p.Unhashed()
	switch adopted := it.Base < unhashed; {
	case !compacted && it.Base > pc.nextAsk && !pc.gapBelow && !pc.r.p.Gaps().wasAdoptedBefore(it):
		return badPeerLogf("the batch at offset %d should be at offset %d", it.Base, pc.nextAsk)
	case compacted && pc.lost.Cover(it.Base, it.End()): // a returning peer may still have records declared lost
		return nil
	case pc.at.Flat && (compacted || adopted):
		return pc.flatten(ctx, it, txnStatus)
	case adopted, compacted && it.ByCopyProducer():
		return errGap
	case compacted && pc.mayMissMarkers():
		return pc.replay(ctx, it)
	case compacted:
		return pc.takeSurvivors(ctx, it)
	case it.ByCopyProducer() && it.Kind == partlog.Filler: // the peer has not deleted it yet
		return nil
	case it.ByCopyProducer():
		return badPeerLogf("the batch at offset %d is a flat copy, of a log that is not compacted", it.Base)
	}
	return pc.take(ctx, it)
}

// flatten adds an item to the flat part, or ends the flat part if the item's transaction is still open.
func (pc *peerCopy) flatten(ctx context.Context, it partlog.Item, txnStatus broker.TxnStatus) error {
	pc.at.anchored = false
	begins := partlog.Position{Offset: it.Base}
	switch {
	case txnStatus == broker.Aborted, it.Kind == partlog.Marker, it.Batch.Count() == 0:
		return nil
	case txnStatus == broker.Open && it.Base < max(pc.at.Offset, pc.r.p.Unhashed()):
		return fmt.Errorf("the transaction at offset %d is still open on that node", it.Base)
	case txnStatus == broker.Open:
		if err := pc.gap(ctx, begins); err != nil {
			return err
		}
		return pc.replay(ctx, it)
	case it.Batch.IsFiller():
		return nil
	}

	d := pc.destination()
	if d.Gaps && !partlog.IsComplete(it.Batch) { // no filler will mark the records that the cleaner removed
		if err := pc.noteGap(); err != nil {
			return err
		}
	}

	flat, whole := it.Flattened(pc.r.p.TP().Topic, d)
	if !whole || it.Base < pc.at.Offset || it.End() > pc.r.want.NextOffset {
		return pc.takeRecords(ctx, it)
	}
	if err := pc.gap(ctx, begins); err != nil {
		return err
	}
	pc.buffer(flat)
	return pc.flushIfLarge()
}

// replay buffers an item of a compacted log unchanged. It returns errGap if the item follows a gap or the cleaner has changed it.
func (pc *peerCopy) replay(ctx context.Context, it partlog.Item) error {
	intact := partlog.IsComplete(it.Batch) && !it.Batch.TimesMoved()
	if it.Kind == partlog.Marker {
		intact = it.Outcome != partlog.Undecided
	}
	if !intact || it.Base != pc.at.Offset || it.End() > pc.r.want.NextOffset {
		return errGap
	}
	if it.Kind == partlog.Filler { // replaced keyless records before the first transaction
		if err := pc.noteGap(); err != nil {
			return err
		}
	}
	if err := pc.advanceTo(ctx, it.At(it.Base)); err != nil {
		return err
	}
	pc.buffer(it)
	return pc.flushIfLarge()
}

// openWriters are the transactions that a replay has opened and not ended, by their producer id on the broker.
type openWriters map[int64]partlog.Writer

func (o openWriters) note(it partlog.Item) {
	if it.Kind == partlog.Transactional {
		o[it.Producer] = it.Writer()
	} else if it.Kind == partlog.Marker {
		delete(o, it.Producer)
	}
}

// check returns a badPeerLog if the copy leaves a transaction open that the committed log has already ended.
func (o openWriters) check(want *fsm.Partition) error {
	open := want.OpenTransactions()
	for _, w := range o {
		if !slices.ContainsFunc(open, func(t fsm.OpenTransaction) bool { return t.Writer == w }) {
			return badPeerLogf("it is missing the marker of producer %d, turn %d, below offset %d", w.Producer, w.Turn, want.NextOffset)
		}
	}
	return nil
}
