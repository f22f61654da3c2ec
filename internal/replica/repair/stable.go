package repair

import "context"

// StableFits reports whether a broker's last stable offset agrees with the committed one at the same log end. The broker may
// have missed the start of a transaction below unopened: its log start, or the end of the part copied without transactions
// (flat.go).
func StableFits(onBroker, committed, unopened int64) bool {
	return onBroker == committed || onBroker > committed && committed < unopened
}

// Stability is a partition's committed stable offset, at a log end.
type Stability struct{ Stable, End int64 }

// checkStable compares the broker's stable offset while appends go on. That offset only grows, so it must be at least what was
// committed at a log end that the broker has reached, and at most what is committed afterwards.
func (s *Scrubber) checkStable(ctx context.Context, sl *scrubbedLog, start int64) (*finding, error) {
	p := sl.p
	if !p.HadTransactions() {
		return nil, nil
	}
	if sl.stability == (Stability{}) {
		sl.stability = p.Stability()
	}
	_, acked, _ := p.View()
	reached := acked >= sl.stability.End
	got, err := s.cfg.Broker.StableOffset(ctx, p.Topic(), p.TP().Partition)
	if err != nil {
		return nil, err
	}
	switch now := p.Stability(); {
	case reached && got < sl.stability.Stable:
		return newFinding(CauseDivergent, got, "the broker keeps a transaction open there, though all below offset %d have ended", sl.stability.Stable), nil
	case got > now.Stable && got <= now.End && !StableFits(got, now.Stable, max(start, p.FlatEnd())):
		return newFinding(CauseDivergent, now.Stable, "a transaction is open there, but the broker's stable offset is %d", got), nil
	case reached:
		sl.stability = Stability{}
	}
	return nil, nil
}
