package repair

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// If no node has a complete replica of a partition, each node determines how much of its own replica is intact. An operator may
// then accept the loss of the rest (fsm.Loss). The lost offsets become a gap, and the catalog records them (fsm.LostRanges):
//
//	a replica that waits for a copy   fills the gap itself, and goes on with the Raft log
//	a quarantined one                 gives its intact part to another broker, and is rebuilt from that
//
// If another node's Raft log reaches further back, the loss ends where that log begins. A replica that waits for a copy then
// supplies its intact part to that node, and copies the rest from it.
//
// A log with transactions cannot be continued across a gap, so it is quarantined and rebuilt unless it is empty.

// salvageEvery is how often a quarantined replica checks whether any peer still has a complete replica.
const salvageEvery = 500 * time.Millisecond

// Salvage is what is left of a partition on the local broker.
type Salvage struct {
	// Kept is the offset below which the broker has the committed log intact.
	Kept int64 `json:"kept"`
	// Resumes is the offset from which the Raft log continues the replica, or -1 if it does not.
	Resumes int64 `json:"resumes"`
	// Intact is Kept, but includes the transactions that are open on the broker. It is not sent to other nodes.
	Intact int64 `json:"-"`
}

// salvaged is a Salvage that is valid until ctx ends.
type salvaged struct {
	Salvage
	ctx context.Context
}

// noteSalvage records a Salvage, which is valid until ctx ends or forgetSalvage is called.
func (f *Fetcher) noteSalvage(ctx context.Context, tp fsm.TP, s Salvage) {
	if f.cfg.Loss == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.salvaged[tp] = &salvaged{s, ctx}
}

func (f *Fetcher) salvageOf(tp fsm.TP) *salvaged {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.salvaged[tp]; s != nil && s.ctx.Err() == nil {
		return s
	}
	return nil
}

func (f *Fetcher) forgetSalvage(tp fsm.TP) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.salvaged, tp)
}

// Salvage returns what is left of a partition, nil unless it is known that no peer has a complete replica. Any goroutine may
// call it.
func (f *Fetcher) Salvage(tp fsm.TP) *Salvage {
	if s := f.salvageOf(tp); s != nil {
		return new(s.Salvage)
	}
	return nil
}

func (f *Fetcher) loss(tp fsm.TP) (fsm.Loss, bool) {
	if f.cfg.Loss == nil {
		return fsm.Loss{}, false
	}
	return f.cfg.Loss(tp)
}

// sources returns the nodes to copy from. The survivor of an accepted loss is used only if no peer is complete.
func (f *Fetcher) sources(tp fsm.TP) []int32 {
	complete := f.cfg.Peers.Sources(tp)
	if l, accepted := f.loss(tp); len(complete) == 0 && accepted && l.Node != f.cfg.Self {
		return []int32{l.Node}
	}
	return complete
}

// Examine keeps a quarantined replica's Salvage up to date while no peer has the partition, until ctx ends.
func (f *Fetcher) Examine(ctx context.Context, p ScrubTarget, cause Cause) {
	defer f.forgetSalvage(p.TP())
	left := Salvage{Kept: -1}
	began := p.Now()
	for f.cfg.Loss != nil && watch.Pause(ctx, salvageEvery) {
		if len(f.cfg.Peers.Sources(p.TP())) > 0 {
			f.forgetSalvage(p.TP())
			continue
		}
		if left.Kept < 0 {
			if !p.ReadUpTo(began) { // during Raft log replay the broker is ahead of the state machine
				continue
			}
			found, err := f.examine(ctx, p, cause)
			if err != nil {
				f.log.Debug("cannot read a quarantined replica yet", "topic", p.Topic(), "partition", p.TP().Partition, "reason", err)
				continue
			}
			left = found
		}
		f.noteSalvage(ctx, p.TP(), left)
	}
}

func (f *Fetcher) examine(ctx context.Context, p ScrubTarget, cause Cause) (Salvage, error) {
	intact, err := f.intactEnd(ctx, p, cause)
	if err != nil {
		return Salvage{}, err
	}
	kept, err := f.decidedEnd(ctx, p, intact)
	return Salvage{Kept: kept, Resumes: -1, Intact: intact}, err
}

// intactEnd verifies the local log batch by batch, and returns the offset from which it differs from the committed log.
func (f *Fetcher) intactEnd(ctx context.Context, p ScrubTarget, cause Cause) (int64, error) {
	want := p.Committed()
	if want == nil {
		return 0, errNotServed
	}
	start, end, err := f.cfg.Broker.LogEnd(ctx, p.Topic(), p.TP().Partition)
	if err != nil || start > want.LogStart { // what is kept must reach back to the log start
		return 0, err
	}
	to := min(end, want.NextOffset)
	r := newReading(min(want.LogStart, to), p.Unhashed(), want)
	first := r.Offset
	if to, err = f.readIntact(ctx, p, r, want, to); err != nil {
		return 0, err
	}
	if cause == CauseDivergent { // the batches look valid, so only the part that a hash covers is intact
		to = min(to, r.proved())
	}
	return max(to, first), nil
}

// readIntact returns the offset of the first damage below to, or to if there is none.
func (f *Fetcher) readIntact(ctx context.Context, p Partition, r *reading, want *fsm.Partition, to int64) (int64, error) {
	for r.Offset < to {
		raw, _, err := f.cfg.Broker.Range(ctx, p.Topic(), p.TP().Partition, r.Offset, to, copyBytes)
		code, refused := errors.AsType[*broker.CodeError](err)
		switch {
		case errors.Is(err, broker.ErrNoBatch), errors.Is(err, broker.ErrMalformed), refused && code.Code == kerr.CorruptMessage.Code:
			return r.Offset, nil
		case err != nil:
			return 0, err
		case len(raw) == 0 && p.Gaps().Anywhere:
			return to, nil
		case len(raw) == 0:
			return r.Offset, nil
		}
		if err := f.limiter.take(ctx, int64(len(raw))); err != nil {
			return 0, err
		}
		gaps := p.Gaps()
		for b, malformed := range kafkawire.Batches(p.AsCommitted(raw)) {
			if malformed != nil {
				return r.Offset, nil
			}
			if fault := r.checkBatch(p.TP(), b, want, to, gaps); fault != nil {
				return min(fault.offset, r.Offset), nil
			}
		}
	}
	return to, nil
}

// decidedEnd lowers an offset to the broker's last stable offset, because the marker of an open transaction may have been lost.
func (f *Fetcher) decidedEnd(ctx context.Context, p KeySource, end int64) (int64, error) {
	if !p.HadTransactions() || end == 0 {
		return end, nil
	}
	stable, err := f.cfg.Broker.StableOffset(ctx, p.Topic(), p.TP().Partition)
	return min(end, stable), err
}

// fillAcceptedLoss handles a copy without a complete peer. If the loss was accepted, it pads the rest with fillers.
func (r *copyRun) fillAcceptedLoss(ctx context.Context) error {
	c := r.fetcher
	tp := r.p.TP()
	if c.cfg.Loss == nil || len(c.cfg.Peers.Sources(tp)) > 0 {
		c.forgetSalvage(tp)
		return nil
	}
	left := Salvage{Kept: r.at.Offset, Resumes: r.want.NextOffset}
	if r.hasTransactions() && r.at.Offset > 0 && !r.at.Flat {
		kept, err := c.decidedEnd(ctx, r.p, r.at.Offset)
		if err != nil {
			return fmt.Errorf("read the stable offset: %w", err)
		}
		left = Salvage{Kept: kept, Resumes: -1}
	}
	left.Intact = r.at.Offset
	c.noteSalvage(ctx, tp, left)
	l, accepted := c.loss(tp)
	if !accepted || l.Node != c.cfg.Self || l.From > left.Kept || l.To < r.want.NextOffset {
		return nil
	}
	if left.Resumes < 0 {
		return r.outdated()
	}
	if err := r.recordLostRange(ctx, l, left.Kept); err != nil {
		return err
	}
	c.log.Warn("filling the offsets whose loss was accepted", "topic", r.p.Topic(), "partition", tp.Partition, "from", left.Kept, "below", left.Resumes)
	s := &peerCopy{r: r, node: c.cfg.Self, at: r.at, open: make(openWriters)}
	s.beginFlat(new(copyResponse))
	err := s.finish(ctx)
	if pushed, is := errors.AsType[*pushError](err); is {
		return pushed.err
	}
	return err
}

// recordLostRange records the lost range in the catalog, before the rest of the copy is padded from offset from.
func (r *copyRun) recordLostRange(ctx context.Context, accepted fsm.Loss, from int64) error {
	l := accepted
	l.From = max(from, l.From)
	l.To = min(r.want.NextOffset, l.To)
	if l.From >= l.To {
		return nil
	}
	if err := r.fetcher.cfg.Lose(ctx, l); err != nil {
		return fmt.Errorf("record the lost offsets in the catalog: %w", err)
	}
	return r.p.AllowGaps(false)
}

// respondSalvaged responds for the survivor of an accepted loss: its intact part, and a gap up to the end of the loss.
func (f *Fetcher) respondSalvaged(ctx context.Context, req copyRequest, p KeySource) (copyResponse, error) {
	s := f.salvageOf(req.tp)
	l, accepted := f.loss(req.tp)
	if s == nil || !accepted || l.Node != f.cfg.Self || l.From > s.Kept {
		return copyResponse{status: copyNotReady}, nil
	}
	a, err := readLocal(ctx, f.cfg.Broker, p, req.from, l.From, min(req.max, copyBytes))
	a.status = copyGaps
	a.end = max(l.To, a.start)
	if !p.Gaps().Anywhere {
		a.status = copyLost
	}
	if errors.Is(err, broker.ErrNoBatch) && a.start > req.from {
		a.status = copyBelowStart
		err = nil
	}
	_, end, endErr := f.cfg.Broker.LogEnd(ctx, p.Topic(), req.tp.Partition)
	if err := errors.Join(err, endErr); err != nil {
		return copyResponse{}, fmt.Errorf("read the local broker for a copy: %w", err)
	}
	if end < l.From || s.ctx.Err() != nil { // do not report a lost replica as a gap
		return copyResponse{status: copyNotReady}, nil
	}
	// Only now is the gap certain. A peer that still has these batches in its Raft log would not have asked.
	if len(a.batches) == 0 && l.From < l.To && s.Resumes < 0 {
		if len(f.cfg.Peers.Sources(req.tp)) > 0 { // producers may be writing again
			return copyResponse{status: copyNotReady}, nil
		}
		if err := f.cfg.Forget(ctx, l); err != nil {
			return copyResponse{}, fmt.Errorf("give up the lost batches (see lockstep accept-loss at that node): %w", err)
		}
	}
	return a, nil
}
