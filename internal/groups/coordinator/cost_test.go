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

func TestHeartbeatCostIsIndependentOfSubscriptionSize(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a := &modernClient{w: w, id: "a", topics: []string{"orders"}}
		for i := range 10_000 {
			a.topics = append(a.topics, fmt.Sprint(i))
		}
		a.sendHeartbeat(true)
		if n := allocated(func() { a.sendHeartbeat(false) }); n > 20_000 {
			t.Errorf("%d bytes", n)
		}
		expectEpochs(t, "afterwards", "a@2:3", a)
	})
}

func TestHeartbeatCostBeforeReassignmentIsIndependentOfGroupSize(t *testing.T) {
	withFixture(t, func(w *fixture) {
		roomy := testSettings
		roomy.ConsumerMaxSize, roomy.AssignmentInterval = 300, time.Second
		w.settings.Store(&roomy)
		var last *modernClient
		for i := range roomy.ConsumerMaxSize {
			last = &modernClient{w: w, id: fmt.Sprint(i), topics: []string{"orders"}}
			last.sendHeartbeat(true)
		}
		if n := allocated(func() { last.sendHeartbeat(false) }); n > 20_000 {
			t.Errorf("%d bytes", n)
		}
	})
}

// Every member joins in a rebalance, so a join must not visit the other members. The test hides them from the coordinator.
func TestJoinDoesNotVisitOtherMembers(t *testing.T) {
	withFixture(t, func(w *fixture) {
		roomy := testSettings
		roomy.MaxSize = 10
		w.settings.Store(&roomy)
		a, b, c := w.consumer(""), w.consumer("static"), w.consumer("")
		w.settle(a, b, c)
		a.join()
		synctest.Wait()
		g := w.coordinator().groups["g"]
		func() {
			order := g.memberList
			defer func() {
				if g.memberList = order; recover() != nil {
					t.Error("the join visited other members")
				}
			}()
			g.memberList = make([]*classicMember, len(order))
			b.join()
		}()
		c.join()
		if code := b.joined(); code != codeNone {
			t.Errorf("code %d", code)
		}
	})
}
