package apply

import "testing"

func TestTransactionLoadFollowsTheBroker(t *testing.T) {
	t.Parallel()
	w := openTransaction(t, nil)
	before := w.applier.Status(1).Transactions
	check := func(when string, committed, written, oldest uint64) {
		got := w.applier.Status(1).Transactions
		if got.Committed-before.Committed != committed || got.Written-before.Written != written || got.Oldest[tpA] != oldest {
			t.Errorf("%s: %+v after %+v, want %d more committed, %d more written, and entry %d", when, got, before, committed, written, oldest)
		}
	}

	w.played.do(func() {
		w.write(1, 1)
		first := w.heads[1].Index
		w.send(tpA, 3)
		w.endTransaction(1)
		w.dealt(1)
		check("while the broker hangs", 2, 0, first)
	})

	w.settled()
	check("at the end", 2, 2, 0)
}
