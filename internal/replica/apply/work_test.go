package apply

import (
	"testing"

	"lockstep/fsm"
)

func TestBacklogOfAPartitionWithTransactions(t *testing.T) {
	t.Parallel()
	w := openTransaction(t, nil)
	w.played.do(func() { // the broker hangs
		w.write(1, 1)
		want := Backlog{Oldest: w.heads[1].Index, Committed: 6, Written: 4, Transactional: 1}
		w.endTransaction(1)
		w.send(fsm.TP{Topic: tpA.Topic, Partition: 1}, 1)
		w.dealt(1)

		if got := w.applier.Status(1).Backlogs; len(got) != 1 || got[tpA] != want {
			t.Errorf("got %+v, want only %+v", got, want)
		}
	})

	w.settled()
	if got := w.applier.Status(1).Backlogs; len(got) > 0 {
		t.Errorf("a broker that has everything: %+v", got)
	}
}
