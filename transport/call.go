package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lockstep/internal/sys/watch"
)

// Call sends a request to a node and waits for its handler's response. All calls to a node share
// one connection, which the first call makes. Call never sends a request twice. Do not change
// the payload before Call returns. Errors:
//
//   - *RemoteError: the handler ran and returned this error;
//   - ErrNotSent (with ErrBusy, ErrUnknownMethod, ErrTooLarge, *RefusedError,
//     ErrUnknownPeer or a network error): the handler did not and will not run;
//   - ErrOutcomeUnknown (with ErrConnLost, or the error of ctx): it may have run.
func (t *Transport) Call(ctx context.Context, node int32, method uint8, payload []byte) ([]byte, error) {
	if len(payload) > t.limits.message {
		return nil, fmt.Errorf("call node %d: %w: %w: %d bytes, at most %d", node, ErrNotSent, ErrTooLarge, len(payload), t.limits.message)
	}
	cc, err := t.callConn(ctx, node)
	if err != nil {
		return nil, fmt.Errorf("call node %d: %w: %w", node, ErrNotSent, err)
	}
	response, err := cc.call(ctx, method, payload)
	var remote *RemoteError
	if err != nil && !errors.As(err, &remote) {
		err = fmt.Errorf("call node %d: %w", node, err)
	}
	return response, err
}

// link is the call connection to one peer. Several calls may wait for its dial.
type link struct {
	dialled chan struct{} // closed when conn and err are set
	conn    *callConn
	err     error
}

// broken reports whether the dial failed or the connection ended.
func (l *link) broken() bool {
	return watch.Closed(l.dialled) && (l.err != nil || l.conn.c.closed.Load())
}

// callConn returns the live connection to a node, or waits for one.
func (t *Transport) callConn(ctx context.Context, node int32) (*callConn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	l, err := t.linkTo(node)
	if err != nil {
		return nil, err
	}
	select {
	case <-l.dialled:
		return l.conn, l.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// linkTo returns the link to a node. If there is none, or it is broken, it starts a new one.
func (t *Transport) linkTo(node int32) (*link, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, ErrClosed
	}
	if node == t.cfg.Self.NodeID {
		return nil, fmt.Errorf("%w: it is this node", ErrUnknownPeer)
	}
	if l := t.links[node]; l != nil && !l.broken() {
		return l, nil
	}
	l := &link{dialled: make(chan struct{})}
	t.links[node] = l
	t.wg.Go(func() { t.runLink(node, l) })
	return l, nil
}

// runLink dials, and then runs the connection until it ends. It does not use a caller's
// context, because other calls wait for the same dial.
func (t *Transport) runLink(node int32, l *link) {
	c, peer, err := t.dial(t.ctx, node, kindCalls, 0)
	t.noteDial(node, err)
	if err != nil {
		l.err = err
		close(l.dialled)
		return
	}
	l.conn = newCallConn(t, c, peer)
	close(l.dialled)
	l.conn.run()
}

// callConn is the dialling side of a call connection.
type callConn struct {
	t     *Transport
	c     *conn
	peer  Hello
	w     *writer
	ping  *time.Ticker
	idle  idleCalls
	slots *callSlots
	done  chan struct{} // closed when the connection ended; err is set before that
	err   error

	mu      sync.Mutex
	nextID  uint64
	pending map[uint64]chan message // by request id; each has room for its response
}

func newCallConn(t *Transport, c *conn, peer Hello) *callConn {
	cc := &callConn{t: t, c: c, peer: peer, slots: newCallSlots(peer), done: make(chan struct{}), pending: make(map[uint64]chan message)}
	cc.ping = time.NewTicker(t.limits.ping)
	cc.w = newWriter(c, t.limits.write, cc.ping.C, cc.done)
	cc.w.onPart = cc.idle.notePart
	return cc
}

// run reads and writes until the connection ends. It closes the connection before the waiting
// calls return. A caller who tries again then gets a new connection.
func (cc *callConn) run() {
	defer cc.ping.Stop()
	var writing sync.WaitGroup
	var writeErr error
	writing.Go(func() {
		if writeErr = cc.w.run(); writeErr != nil {
			_ = cc.c.Close() // wakes the reader
		}
	})
	err := cc.read()
	_ = cc.c.Close()
	cc.err = err
	close(cc.done)
	writing.Wait()
	if writeErr != nil {
		err = writeErr
	}
	if cc.t.ctx.Err() == nil {
		cc.t.log.Debug("call connection ended", "node", cc.peer.NodeID, "reason", err)
	}
}

// read delivers responses to the waiting calls.
func (cc *callConn) read() error {
	fr := &frameReader{r: bufio.NewReaderSize(idleReader{cc.c, cc.t.limits.idle}, maxChunk), max: cc.t.limits.response,
		onPart: cc.idle.notePart}
	for {
		m, err := fr.next()
		if err != nil {
			return err
		}
		switch m.kind {
		case framePong:
		case frameResponse, frameError, frameBusy, frameNoMethod:
			cc.mu.Lock()
			ch := cc.pending[m.id]
			delete(cc.pending, m.id)
			cc.mu.Unlock()
			if ch != nil { // nil: the caller gave up
				ch <- m
			}
		default:
			return fmt.Errorf("%w: frame of kind %d from the accepting side", errProtocol, m.kind)
		}
	}
}

// call sends one request on this connection and waits for its response.
func (cc *callConn) call(ctx context.Context, method uint8, payload []byte) ([]byte, error) {
	slots := cc.slots.of(method)
	if err := enqueue(ctx, cc, slots, struct{}{}); err != nil {
		return nil, err
	}
	defer func() { <-slots }()

	ch := make(chan message, 1)
	cc.mu.Lock()
	cc.nextID++
	id := cc.nextID
	cc.pending[id] = ch
	cc.mu.Unlock()
	defer func() {
		cc.mu.Lock()
		delete(cc.pending, id)
		cc.mu.Unlock()
	}()

	if idle, ok := ctx.Value(idleKey{}).(*idleContext); ok {
		cc.idle.add(id, idle)
		defer cc.idle.remove(id)
	}

	o := &outgoing{id: id, kind: frameRequest, method: method, payload: payload}
	if err := enqueue(ctx, cc, cc.w.queue(o), o); err != nil {
		return nil, err
	}
	select {
	case m := <-ch:
		return cc.result(m)
	case <-ctx.Done():
		return nil, cc.abandon(o, ctx.Err())
	case <-cc.done:
	}
	select {
	case m := <-ch: // it came before the connection ended
		return cc.result(m)
	default:
	}
	if o.withdraw() {
		return nil, fmt.Errorf("%w: %w: %w", ErrNotSent, ErrConnLost, cc.err)
	}
	return nil, fmt.Errorf("%w: %w: %w", ErrOutcomeUnknown, ErrConnLost, cc.err)
}

// enqueue waits for room in a queue that a call passes before it is sent.
func enqueue[T any](ctx context.Context, cc *callConn, queue chan<- T, value T) error {
	select {
	case queue <- value:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrNotSent, ctx.Err())
	case <-cc.done:
		return fmt.Errorf("%w: %w: %w", ErrNotSent, ErrConnLost, cc.err)
	}
}

// result turns a response into what Call returns.
func (cc *callConn) result(m message) ([]byte, error) {
	switch m.kind {
	case frameResponse:
		return m.payload, nil
	case frameBusy:
		return nil, fmt.Errorf("%w: %w", ErrNotSent, ErrBusy)
	case frameNoMethod:
		return nil, fmt.Errorf("%w: %w", ErrNotSent, ErrUnknownMethod)
	default:
		return nil, &RemoteError{Node: cc.peer.NodeID, Message: string(m.payload), From: cc.peer}
	}
}

// abandon ends a call whose context is done.
func (cc *callConn) abandon(o *outgoing, cause error) error {
	if o.withdraw() {
		return fmt.Errorf("%w: %w", ErrNotSent, cause)
	}
	cancel := &outgoing{id: o.id, kind: frameCancel}
	select {
	case cc.w.small <- cancel:
	default: // best effort: it only ends the handler earlier
	}
	return fmt.Errorf("%w: %w", ErrOutcomeUnknown, cause)
}
