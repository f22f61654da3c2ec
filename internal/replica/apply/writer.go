package apply

import (
	"context"
	"slices"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

// writer is how a connection gets the lane's batches into the broker's log. It works on pipe.pending, and signals the lane's wake
// channel when the broker has responded. Only the lane's goroutine uses it.
type writer interface {
	// send passes on as many batches as the broker can take. If the next one must wait for the topic's settings or a transaction's
	// decision, it returns a channel to wait on.
	send(ctx context.Context) (awaited <-chan struct{}, err error)
	// collect handles the broker's responses. It does not block.
	collect() error
	// drain returns when nothing that was sent can still reach the broker's log, or the connection is lost.
	drain()
}

// chooseWriter lets the broker fetch the partition if it follows its node.
func (conn *connection) chooseWriter(ctx context.Context) error {
	session, err := conn.openSession(ctx)
	if err == nil && session == nil { // SwitchToFetching may have passed the lane just before it was noted as one that produces
		session, err = conn.openSession(ctx)
	}
	conn.writer = produceWriter{conn}
	if session != nil {
		conn.writer = &fetchWriter{conn: conn, session: session}
	}
	return err
}

// openSession returns nil if the broker does not follow its node.
func (conn *connection) openSession(ctx context.Context) (session FollowerSession, err error) {
	l := conn.p.l
	if endpoint := l.a.cfg.Endpoint; endpoint != nil {
		bound, _ := l.a.topics.Binding(l.tp.Topic)
		opening, cancel := conn.permit.Context(ctx)
		defer cancel()
		if session, err = endpoint.Open(opening, broker.Partition{TopicID: bound.UUID, Topic: l.name, Index: l.tp.Partition}, l.requests.wake); err != nil {
			return nil, err
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.progress.fetches = session != nil
	l.progress.produces = session == nil
	return session, nil
}

// produceWriter writes with Produce and WriteTxnMarkers requests. See pipe.go and markers.go.
type produceWriter struct{ conn *connection }

func (w produceWriter) send(ctx context.Context) (awaited <-chan struct{}, err error) {
	if awaited, err := w.conn.p.send(ctx, w.conn); awaited != nil || err != nil {
		return awaited, err
	}
	return nil, w.conn.checkEnd(ctx)
}

func (w produceWriter) collect() error {
	for range len(w.conn.results) {
		if err := w.conn.p.handleResponse(new(<-w.conn.results), w.conn); err != nil {
			return err
		}
	}
	return nil
}

func (w produceWriter) drain() { w.conn.p.drain(w.conn) }

// switchWithin is how long a topic may take to change its writer before the next one does.
const switchWithin = 5 * time.Second

// SwitchToFetching reconnects the lanes that write with Produce requests, after the broker has begun to follow. It goes topic by
// topic, so that few partitions pause at a time.
func (a *Applier) SwitchToFetching(ctx context.Context) {
	produces := func(l *lane) bool {
		s := l.view()
		return s.progress.produces && !s.inactive()
	}
	topics := make(map[uint64]bool)
	for _, l := range a.allLanes() {
		if produces(l) {
			topics[l.tp.Topic] = true
		}
	}

	for topic := range topics {
		lanes := slices.DeleteFunc(a.lanesOf(topic), func(l *lane) bool { return !produces(l) })
		for _, l := range lanes {
			repairLane{l}.Reconnect("the broker will fetch the partition from its node")
		}
		switching, cancel := context.WithTimeout(ctx, switchWithin)
		watch.Until(switching, a.changes.Changed, func(uint64) bool {
			return !slices.ContainsFunc(lanes, func(l *lane) bool {
				s := l.view()
				return !s.inactive() && (!s.progress.fetches || !s.compared())
			})
		})
		cancel()
		if ctx.Err() != nil {
			return
		}
	}
}
