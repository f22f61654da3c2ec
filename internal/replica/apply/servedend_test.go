package apply

import (
	"sync/atomic"
	"testing"
)

// A lane that starts over is still shown as ready, but knows nothing of the broker's log until it has read the log end again.
func TestAnUnknownLogEndIsNotServed(t *testing.T) {
	w := newPlayedWorld(t, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	want := w.end(tpA)
	isServed := func() bool {
		end, serves := w.applier.Served(tpA)
		return serves && end == want
	}
	w.await("the batches", isServed)

	var asked atomic.Bool
	w.played.do(func() {
		w.played.before = func(method string) {
			if method != "LogEnd" {
				return
			}
			if end, serves := w.applier.Served(tpA); serves && end != want {
				t.Errorf("the log is served with the end %d, but ends at %d", end, want)
			}
			asked.Store(true)
		}
	})
	w.applier.lane(tpA).restartAtCheckpoint(errReconnect)
	w.await("the new comparison", func() bool { return asked.Load() && isServed() })
}
