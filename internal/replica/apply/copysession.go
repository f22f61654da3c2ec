package apply

import (
	"context"
	"fmt"
	"time"

	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/replicastate"
)

// A broker processes one request of a connection at a time. So batches copied from peers get connections of their own:
// no client's batch waits behind them, and several partitions are written in parallel.

const (
	// CopySessions is the number of connections for copied batches.
	CopySessions = 4
	// Batches below smallCopy share the first connection, because the per-request overhead dominates their cost. The broker
	// reads every record, so an offset counts as a byte.
	smallCopy = 8 << 10
	// keepSession is how long a lane sticks to the connection that it chose.
	keepSession = time.Second
)

// copySession is the connection for a lane's copied batches.
type copySession struct {
	Session
	small  bool
	chosen time.Time
	inUse  bool // the batches in flight were sent on this connection
}

// inUse returns the session of the batches in flight.
func (conn *connection) inUse() Session {
	if conn.copies != nil && conn.copies.inUse {
		return conn.copies.Session
	}
	return conn.sess
}

// route chooses the session for the next item. Order is only kept within a session, so it reports false while batches
// are in flight on another. Transactional batches and markers stay on the main session, which orders them.
func (conn *connection) route(ctx context.Context, it *backlog.Item, now time.Time) (ready bool, err error) {
	p := conn.p
	c := conn.copies
	plainCopy := it.Copied && (it.Kind == partlog.Records || it.Kind == partlog.Filler)
	separate := plainCopy && p.l.view().condition.state == replicastate.Copying && conn.sess.Fences()
	small := max(it.Length, int(it.Count)) < smallCopy
	choose := separate && (c == nil || c.small != small && now.Sub(c.chosen) > keepSession)
	switch {
	case !choose && separate == (c != nil && c.inUse):
		return true, nil
	case p.sent > 0:
		return false, nil
	case choose:
		return true, conn.chooseSession(ctx, it.Base, small)
	}
	c.inUse = separate
	return true, nil
}

// chooseSession connects, and then reads the log end offset: the broker may have restarted since the lane last read it,
// and the main session may not have noticed yet.
func (conn *connection) chooseSession(ctx context.Context, next int64, small bool) error {
	l := conn.p.l
	n := 0
	if !small {
		n = int((l.tp.Topic + uint64(l.tp.Partition)) % CopySessions)
	}
	s, err := l.a.cfg.CopySession(ctx, n)
	if err != nil {
		return fmt.Errorf("connect to the broker for a copy: %w", err)
	}
	_, end, err := l.a.cfg.Broker.LogEnd(ctx, l.name, l.tp.Partition)
	switch {
	case err != nil:
		return fmt.Errorf("read the log end offset: %w", err)
	case end != next || !s.Fences():
		return fmt.Errorf("the broker has changed: its log ends at offset %d, and the copy is at %d: %w", end, next, errReconnect)
	}
	conn.copies = &copySession{Session: s, small: small, chosen: time.Now(), inUse: true}
	return nil
}
