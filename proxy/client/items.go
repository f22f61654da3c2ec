package client

import "sync"

const (
	// ItemsAtOnce is how many items of a request are worked on at once. They share Raft entries, quorum checks and broker requests.
	// They also wake together, and Go gives no goroutine a priority, so on a busy machine more of them would delay Raft's heartbeats.
	ItemsAtOnce = 256
	// ownItems is how many of them need no shared slot, so that a request never waits for those of other clients.
	ownItems = 32
)

// ItemSlots are shared by all requests of a node. They bound its goroutines, and the work that a request may find ahead of it.
type ItemSlots chan struct{}

// NewItemSlots returns enough slots for one request to work on ItemsAtOnce items.
func NewItemSlots() ItemSlots { return make(ItemSlots, ItemsAtOnce-ownItems) }

// Each runs fn for 0 to n-1, up to ItemsAtOnce at a time, and returns when all have returned.
func (r *Request) Each(n int, fn func(int)) {
	var wg sync.WaitGroup
	own := make(ItemSlots, ownItems)
	for i := range n {
		slots := own
		select {
		case own <- struct{}{}:
		case r.SharedItems <- struct{}{}:
			slots = r.SharedItems
		}
		wg.Go(func() {
			r.Guard(r.API, func() { fn(i) })
			<-slots
		})
	}
	wg.Wait()
}
