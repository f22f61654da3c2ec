package apply

import (
	"lockstep/fsm"
	"lockstep/internal/replica/rebuild"
)

// Release ends the quarantine of a partition without a rebuild, for a test that knows that
// the broker's copy is right. The lane compares only the log end and the last batch. Any
// goroutine may call it after Open.
func (a *wired) Release(tp fsm.TP) error {
	l := a.lane(tp)
	if l == nil {
		return ErrNotOpen
	}
	if !l.isQuarantined() {
		return rebuild.ErrNotQuarantined
	}
	switch found, err := a.notes.Quarantines.End(tp); {
	case err != nil:
		return err
	case !found:
		return rebuild.ErrNotQuarantined
	}
	if err := l.copied.keys.forget(); err != nil {
		return err
	}
	a.log.Warn("an operator released a quarantined partition: only the end of its log is compared now, the rest by the next scrub",
		"topic", l.name, "partition", tp.Partition)
	l.endQuarantine()
	return nil
}

func (l *lane) isQuarantined() bool { return l.view().quarantine() != nil }
