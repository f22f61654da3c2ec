package server

import (
	"testing"

	"lockstep/internal/testkit/liveheap"
)

// The heap includes what the fake producer keeps of each batch, and not what Raft does.
func TestSmallestRequestsCountTheirMemory(t *testing.T) {
	const connections, each = 20, maxRequestsInFlight / 2
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	waiting := make(chan func(), connections*each)
	f.producer.setHold(func(_ appendCall, complete func()) { waiting <- complete })

	var clients []*rawClient
	for range connections {
		c := f.dial()
		c.alive()
		clients = append(clients, c)
	}

	held := liveheap.Of(func() any {
		for _, c := range clients {
			for range each {
				c.send(produceTo("orders", 0, batchOf("a")))
			}
		}
		eventually(t, "all requests to wait", func() bool { return len(waiting) == cap(waiting) })
		return clients
	})
	counted := f.srv.requests.InUse()
	for range cap(waiting) {
		(<-waiting)()
	}

	t.Logf("%d bytes for each request, %.2f times what is counted", held/(connections*each), float64(held)/float64(counted))
	if held > counted*13/10 {
		t.Errorf("the requests take %d bytes, and %d are counted", held, counted)
	}
}
