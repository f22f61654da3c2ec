package client_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"lockstep/proxy/client"
)

func TestLargeRequestsShareALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const items = 2 * client.ItemsAtOnce
		shared := client.NewItemSlots()
		proceed := make(chan struct{})
		var requests sync.WaitGroup
		var started atomic.Int64

		// start returns how many items of a new request run while none ends.
		start := func() int {
			before := started.Load()
			conn := &client.Conn{Guard: func(_ string, fn func()) { fn() }}
			r := &client.Request{Conn: conn, SharedItems: shared}
			requests.Go(func() {
				r.Each(items, func(int) {
					started.Add(1)
					<-proceed
				})
			})
			synctest.Wait()
			return int(started.Load() - before)
		}

		const clients = 10
		var running []int
		for range clients {
			running = append(running, start())
		}
		if first, last := running[0], running[clients-1]; first != client.ItemsAtOnce || last == 0 || last > client.ItemsAtOnce/4 {
			t.Errorf("the requests run %v items at once", running)
		}

		close(proceed)
		requests.Wait()
		if started.Load() != clients*items || len(shared) != 0 {
			t.Errorf("%d items have run, and %d slots are still in use", started.Load(), len(shared))
		}
	})
}
