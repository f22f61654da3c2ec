package coordinator

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// allocated returns how many bytes f allocates.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestUsualHeartbeatDoesNotCostTheSubscription(t *testing.T) {
	inWorld(t, func(w *world) {
		a := &epochClient{w: w, id: "a", topics: []string{"orders"}}
		for i := range 10_000 {
			a.topics = append(a.topics, fmt.Sprint(i))
		}
		a.beat(true)
		if n := allocated(func() { a.beat(false) }); n > 20_000 {
			t.Errorf("%d bytes", n)
		}
		expectEpochs(t, "afterwards", "a@2:3", a)
	})
}

func TestHeartbeatBeforeNewTargetsDoesNotCostTheMembers(t *testing.T) {
	inWorld(t, func(w *world) {
		roomy := testSettings
		roomy.ConsumerMaxSize, roomy.ConsumerInterval = 300, time.Second
		w.settings.Store(&roomy)
		var last *epochClient
		for i := range roomy.ConsumerMaxSize {
			last = &epochClient{w: w, id: fmt.Sprint(i), topics: []string{"orders"}}
			last.beat(true)
		}
		if n := allocated(func() { last.beat(false) }); n > 20_000 {
			t.Errorf("%d bytes", n)
		}
	})
}

// Every member joins in a rebalance, so a join must not visit the others. They are hidden here.
func TestJoinDoesNotVisitOtherMembers(t *testing.T) {
	inWorld(t, func(w *world) {
		roomy := testSettings
		roomy.MaxSize = 10
		w.settings.Store(&roomy)
		a, b, c := w.consumer(""), w.consumer("static"), w.consumer("")
		w.settle(a, b, c)
		a.join()
		synctest.Wait()
		g := w.coordinator().groups["g"]
		func() {
			order := g.order
			defer func() {
				if g.order = order; recover() != nil {
					t.Error("the join visited other members")
				}
			}()
			g.order = make([]*member, len(order))
			b.join()
		}()
		c.join()
		if code := b.joined(); code != codeNone {
			t.Errorf("code %d", code)
		}
	})
}
