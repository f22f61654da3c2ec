package repair

import "context"

// StableFits reports whether a broker's last stable offset agrees with the committed one at the same log end offset. The broker's
// offset may be higher if the open transaction began below unopened, because the broker never saw that transaction begin. unopened
// is the broker's log start offset, or the end of the flat part of its copy (flat.go).
func StableFits(onBroker, committed, unopened int64) bool {
	return onBroker == committed || onBroker > committed && committed < unopened
}

// Stability is a partition's committed stable offset, at a log end.
type Stability struct{ Stable, End int64 }

// checkStable checks the broker's last stable offset while appends continue. The offset only grows. It must therefore be at least
// the committed stable offset at a log end that the broker has reached, and at most the committed stable offset after the read.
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
		return newFinding(CauseDivergent, got, "the broker keeps a transaction open there, although all transactions below offset %d have ended", sl.stability.Stable), nil
	case got > now.Stable && got <= now.End && !StableFits(got, now.Stable, max(start, p.FlatEnd())):
		return newFinding(CauseDivergent, now.Stable, "a transaction is open there, but the broker's stable offset is %d", got), nil
	case reached:
		sl.stability = Stability{}
	}
	return nil, nil
}
