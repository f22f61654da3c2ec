package proposer

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
)

func TestLargeEntriesKeepEveryReadWithinTheBudget(t *testing.T) {
	const counted, read, emptyEntry = 1000, 4, 2

	synctest.Test(t, func(t *testing.T) {
		entries := make(chan []byte, 100)
		cfg := testConfig(counted, 2, func(entry []byte) (raft.ApplyFuture, uint64) {
			entries <- entry
			f := &fakeFuture{cmds: make([]fsm.Command, 1), done: make(chan struct{})}
			f.commit()
			return f, 1
		})
		cfg.PadAbove = counted
		pr := New(cfg)
		go pr.Run(t.Context())

		for _, size := range []int{990, 990, 990, 3900, 3900, 990, 990, 990, 1900, 990, 990, 990} {
			pr.Propose(fsm.TP{}, fsm.Command{Kind: fsm.KindOpen, Body: make([]byte, size)}, 0, func(fsm.Result, error) {})
			synctest.Wait()
		}
		if want := 12 + 2*(3+3+1); len(entries) != want {
			t.Errorf("%d entries, want %d", len(entries), want)
		}

		sums := []int{0}
		for n := 1; len(entries) > 0; n++ {
			sums = append(sums, sums[n-1]+len(<-entries))
			if bytes := sums[n] - sums[max(0, n-read)]; bytes > read*(counted+emptyEntry) {
				t.Errorf("the read that ends with entry %d has %d bytes", n, bytes)
			}
		}
	})
}
