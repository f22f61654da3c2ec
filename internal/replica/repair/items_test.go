package repair

import (
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/testkit/samples"
)

// Each kind is copied from a peer, whether the log is compacted or not.
func TestEveryKindOfItem(t *testing.T) {
	samples.EachKind(t, copyTP, func(t *testing.T, _ partlog.Kind, cmds []fsm.Command) {
		for _, compacted := range []bool{false, true} {
			w := newCopyWorld(t, compacted)
			for _, cmd := range cmds {
				w.store(cmd)
			}
			peer := w.peer(2)
			if err := w.fill(copyContext(t)); err != nil {
				t.Fatal(err)
			}
			w.sameCommitted(peer)
		}
	})
}
