package repair

import (
	"fmt"
	"testing"
)

// A broker that has all markers misses none in a gap. It continues its log, and can be the source of the next copy.
func TestCopyPassesAGapAfterTheLastTransaction(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newTxnWorld(t, seed%2 == 0, seed)
			w.write(0, "a")
			w.mix(10)
			w.endAll()
			w.plain("ab")
			w.follow(w.local)

			for range 4 {
				w.plain("abcd"[:1+w.rng.IntN(4)])
			}
			checkpoint := w.checkpoint()
			w.mix(w.rng.IntN(6))
			peer := w.peer(2)
			if w.p.Compacted() {
				peer.cleanTransactions(w.copyWorld, w.want().NextOffset, func(int64) bool { return false })
			} else {
				_, _ = peer.DeleteRecords(t.Context(), "", 0, w.local.end+1+w.rng.Int64N(peer.end-w.local.end))
			}

			for range 2 {
				if err := w.copyUpTo(checkpoint); err != nil {
					t.Fatal(err)
				}
				w.connect()
				w.endAll()
				w.plain("z")
				w.follow(w.local)
				w.follow(peer)
				w.sameCommitted(peer)
				if why := w.scrub(); why != "" {
					t.Fatalf("the scrub finds %s", why)
				}
				peer, checkpoint = w.becomePeer(), w.checkpoint()
			}
		})
	}
}
