package repair

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// waiter is a node that waits for a shelf's verification. Copies may take 2 MiB/s, eight times the scrub's rate.
type waiter struct {
	t      *testing.T
	node   *shelf
	scrub  *Scrubber
	copies *Fetcher
	since  time.Time
	logs   []LogToVerify
}

func newWaiter(t *testing.T, node *shelf, scrub *Scrubber) *waiter {
	w := &waiter{t: t, node: node, scrub: scrub, copies: &Fetcher{limiter: &rateLimiter{rate: 2 << 20}}, since: time.Now()}
	for _, p := range node.logs {
		w.logs = append(w.logs, LogToVerify{p.TP(), p.w.local.end})
	}
	return w
}

func (w *waiter) ask() VerifyResponse {
	return w.scrub.Verify(w.t.Context(), VerifyRequest{Waited: time.Since(w.since), Logs: w.logs}, w.copies, w.node.find)
}

// await reports whether all logs are verified, and how many bytes that took.
func (w *waiter) await() (ready bool, read int64) {
	for range 100 {
		response := w.ask()
		read += response.Read

		proofs := response.Proofs[copyTP.Topic]
		if !slices.ContainsFunc(proofs, func(p PartitionProof) bool { return p.Pending }) {
			return !slices.ContainsFunc(proofs, func(p PartitionProof) bool { return !p.Ready }), read
		}
	}
	w.t.Fatal("the verification does not end")
	return false, read
}

func TestVerificationHasTheRateOfCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newShelf(t, 96) // 12 s
		w := newWaiter(t, node, node.scrubber(time.Hour, ""))

		if p := w.ask().Progress; p == nil || p.Seconds < 4 || p.Seconds > 12 || w.scrub.Status().Awaited == nil {
			t.Errorf("progress: %v", p)
		}

		ready, _ := w.await()
		if took := time.Since(w.since); !ready || took < 10*time.Second || took > 13*time.Second {
			t.Errorf("ready %t after %s", ready, took)
		}
		if p := w.scrub.Status().Awaited; p != nil {
			t.Errorf("progress at the end: %v", p)
		}
	})
}

func TestVerificationOfABusyLog(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			node := newShelf(t, 23)
			node.logs[0].busy = true
			if damaged {
				forge(node.logs[0].w.local, 21) // above the last hash point
			}

			ready, read := newWaiter(t, node, node.scrubber(time.Hour, "")).await()
			if ready == damaged || ready && read > 23*shelfBatch {
				t.Errorf("damaged %t: ready %t after %d bytes", damaged, ready, read)
			}
		})
	}
}

func TestVerificationHoldsWhileItIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newShelf(t, 8, 8)
		w := newWaiter(t, node, node.scrubber(time.Hour, ""))
		_, all := w.await()

		<-time.After(48 * time.Hour)
		scrubFor(t, w.scrub, time.Second) // the background begins a pass
		<-time.After(time.Hour)
		if ready, read := w.await(); !ready || read > 0 {
			t.Errorf("the same wait: ready %t after %d bytes", ready, read)
		}

		node.logs[1].since = time.Now()
		if _, read := w.await(); read != all/2 {
			t.Errorf("after one partition has reconnected: %d bytes of %d", read, all)
		}

		<-time.After(time.Hour)
		if _, read := newWaiter(t, node, w.scrub).await(); read != all {
			t.Errorf("another wait: %d bytes of %d", read, all)
		}
	})
}

func TestVerificationContinuesARecentPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newShelf(t, 24)
		s := node.scrubber(time.Hour, "")
		scrubFor(t, s, 10*time.Second)

		if ready, _ := newWaiter(t, node, s).await(); !ready || node.logs[0].bytes > 24*shelfBatch {
			t.Errorf("ready %t after %d bytes", ready, node.logs[0].bytes)
		}
	})
}

// The broker may have other files after a restart.
func TestResumedPassProvesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, dir := newShelf(t, 40), t.TempDir()
		scrubFor(t, node.scrubber(time.Hour, dir), 20*time.Second)
		forge(node.logs[0].w.local, 1)

		s := node.scrubber(time.Hour, dir)
		scrubFor(t, s, time.Second)
		if ready, _ := newWaiter(t, node, s).await(); ready {
			t.Error("a damaged log is verified")
		}
	})
}

func TestUnconfirmedFindingVoidsAVerification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newShelf(t, 3)
		s := node.scrubber(time.Hour, "")
		w := newWaiter(t, node, s)
		if ready, _ := w.await(); !ready {
			t.Fatal("a sound log is not verified")
		}

		<-time.After(time.Hour)
		forge(node.logs[0].w.local, 1)
		background := s.logOf(node.logs[0])
		s.scrubPart(t.Context(), background, scrubBytes)
		if background.suspicion == nil || len(node.logs[0].findings) > 0 {
			t.Fatal("the scrub has no unconfirmed finding")
		}

		if ready, _ := w.await(); ready {
			t.Error("a log in which the scrub has seen damage is verified")
		}
	})
}
