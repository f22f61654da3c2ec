package apply

import (
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/repair"
	"lockstep/internal/testkit/samples"
)

// Each kind reaches the broker, is recognized there after a restart, and passes the scrub.
func TestEveryKindOfItem(t *testing.T) {
	t.Parallel()
	samples.EachKind(t, tpA, func(t *testing.T, _ partlog.Kind, cmds []fsm.Command) {
		w := newPlayedWorld(t, func(w *world, _ *Config) {
			w.edit = func(a *wired) { a.ScrubWith(repair.ScrubConfig{Broker: w.played, Interval: 100 * time.Millisecond}) }
		})
		w.openWith(nil)
		for range 2 {
			w.commit(1, cmds...)
			w.settled()
			w.restart()
		}
		w.settled()
		w.scrubbed()
		w.paths(map[Path]uint64{PathQuarantine: 0})
	})
}
