package repair

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// One log's stable offset stays behind the other's for as long as a transaction is open that only one broker saw begin.
func TestKeysAreComparedWhileOneLogStandsStill(t *testing.T) {
	for _, keys := range [][]string{{"k", "-k", "other"}, {"k", "other", "k"}} {
		synctest.Test(t, func(t *testing.T) {
			w := &keyedWorld{copyWorld: newCopyWorld(t, true)}
			for _, key := range keys {
				w.put(key)
			}
			short, long := w.full.copyOf(2), w.full.copyOf(3)
			w.clean(long, 3, 3)

			if d, err := compareKeys(t, livingLog{w, short, func() {}}, livingLog{w, long, func() {}}, maxIndexedRecords); d != nil || err != nil {
				t.Errorf("%q: %+v, %v", keys, d, err)
			}
		})
	}
}

func TestSlowComparisonOfKeysHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := missTombstone(t)
		var calls atomic.Int32
		w.peers.hook = func() {
			if calls.Add(1) == 1 {
				<-t.Context().Done()
			}
		}
		go func() { _, _ = w.c.CompareKeys(t.Context(), w.p, 2) }()
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if d, err := w.c.CompareKeys(ctx, w.p, 2); d == nil || err != nil {
			t.Errorf("%+v, %v", d, err)
		}
	})
}

func TestSmallComparisonDoesNotQueueBehindCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := missTombstone(t)
		w.c.limiter = &rateLimiter{rate: 1 << 20}
		w.c.limiter.reserve(1 << 30)

		began := time.Now()
		if err := w.c.ProveKeys(t.Context(), w.p); err == nil || time.Since(began) > time.Second {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}
