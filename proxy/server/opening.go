package server

import (
	"net"
	"sync"
	"time"
)

// longestWaitForOpening is below the 30 s after which clients give up a request. KafkaJS connects again after its connection was
// closed, but never after its first request has timed out.
const longestWaitForOpening = 20 * time.Second

// opening holds the clients that connect before Admission.AwaitOpening has returned.
type opening struct {
	limit int // of connections that wait

	mu      sync.Mutex
	open    bool
	waiting []waitingClient // the oldest is first
}

type waitingClient struct {
	nc       net.Conn
	listener Listener
	since    time.Time
	closer   *time.Timer
}

// holds reports whether the server is not open yet. It has then taken over the connection.
func (o *opening) holds(nc net.Conn, l Listener) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open {
		return false
	}
	for len(o.waiting) > 0 && time.Since(o.waiting[0].since) >= longestWaitForOpening {
		o.waiting = o.waiting[1:] // its timer closes it
	}
	if len(o.waiting) >= o.limit {
		nc.Close()
		return true
	}
	o.waiting = append(o.waiting, waitingClient{nc, l, time.Now(), time.AfterFunc(longestWaitForOpening, func() { nc.Close() })})
	return true
}

// release admits the waiting connections in their order and before any new one, because the transaction coordinator relies on that
// order to recognize a connection that its client has abandoned.
func (o *opening) release(admit func(net.Conn, Listener)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range o.waiting {
		if w.closer.Stop() {
			admit(w.nc, w.listener)
		}
	}
	o.open = true
	o.waiting = nil
}
